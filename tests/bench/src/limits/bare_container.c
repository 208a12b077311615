// Starts, reaps and removes containers with nothing but system calls: the cgroups, namespaces and mounts
// that a task with an image gets. No seccomp filter, sandbox, log or message. In C, because Rust would
// need `unsafe` outside the launcher.
//
//   bare_container ROOTFS COUNT     in an empty directory
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <ftw.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#define MUST(call) ((call) < 0 ? err(1, #call) : (void)0)
#define EACH(index, array) for (size_t index = 0; index < sizeof array / sizeof *array; index++)

// Those of v1, and the root for v2 alone.
static const char *hierarchies[] = {"cpu", "memory", "pids", "devices", "freezer", "."};
static const char *read_only[] = {"proc/bus", "proc/fs", "proc/irq", "proc/sys"};
static const char *masked[] = {"proc/kcore", "proc/keys", "proc/key-users", "proc/timer_list"};
static char cgroups[6][128], options[4096], stack[1 << 16];

static int put(const char *directory, const char *name, const char *text) {
    char path[256];
    snprintf(path, sizeof path, "%.128s/%s", directory, name);
    int file = open(path, O_WRONLY);
    return file < 0 || write(file, text, strlen(text)) < 0 ? -1 : close(file);
}

static int child(void *arguments) {
    EACH(i, cgroups) if (*cgroups[i] && put(cgroups[i], "tasks", "0")) MUST(put(cgroups[i], "cgroup.procs", "0"));
    MUST(unshare(CLONE_NEWCGROUP));
    MUST(mount("", "/", NULL, MS_REC | MS_SLAVE, NULL));
    MUST(mount("overlay", "upper", "overlay", 0, options));
    MUST(chdir("upper"));
    MUST(mount("proc", "proc", "proc", 0, NULL));
    MUST(mount("sysfs", "sys", "sysfs", MS_RDONLY, NULL));
    MUST(mount("tmpfs", "dev", "tmpfs", 0, NULL));
    MUST(mknod("dev/null", S_IFCHR | 0666, makedev(1, 3)) | mkdir("dev/pts", 0755) | mkdir("dev/shm", 0755));
    MUST(mount("devpts", "dev/pts", "devpts", 0, "newinstance"));
    MUST(mount("tmpfs", "dev/shm", "tmpfs", 0, NULL));
    // Not every kernel has these.
    EACH(i, read_only) if (!mount(read_only[i], read_only[i], NULL, MS_BIND, NULL))
        MUST(mount("", read_only[i], NULL, MS_REMOUNT | MS_BIND | MS_RDONLY, NULL));
    EACH(i, masked) mount("dev/null", masked[i], NULL, MS_BIND, NULL);
    MUST(syscall(SYS_pivot_root, ".", "."));
    MUST(umount2(".", MNT_DETACH));
    MUST(execv("/bin/busybox", arguments));
    return 1;
}

static int discard(const char *path, const struct stat *, int, struct FTW *walk) {
    return walk->level ? remove(path) : 0;
}

int main(int count, char **arguments) {
    if (count != 3) errx(2, "usage: bare_container ROOTFS COUNT");
    snprintf(options, sizeof options, "volatile,upperdir=upper,workdir=work,lowerdir=%s", arguments[1]);
    EACH(i, cgroups) {
        snprintf(cgroups[i], sizeof *cgroups, "/sys/fs/cgroup/%s/cgroup.procs", hierarchies[i]);
        if (access(cgroups[i], F_OK)) *cgroups[i] = 0;
        else snprintf(cgroups[i], sizeof *cgroups, "/sys/fs/cgroup/%s/meros-bench-%d", hierarchies[i], getpid());
    }
    MUST(mkdir("container", 0700));
    MUST(chdir("container"));
    for (int left = atoi(arguments[2]), status; left > 0; left--) {
        EACH(i, cgroups) if (*cgroups[i]) MUST(mkdir(cgroups[i], 0755));
        MUST(mkdir("upper", 0755) | mkdir("work", 0755));
        int flags = CLONE_VM | CLONE_VFORK | CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWIPC | SIGCHLD;
        MUST(clone(child, stack + sizeof stack, flags, (char *[]){"true", NULL}));
        MUST(wait(&status));
        EACH(i, cgroups) if (*cgroups[i]) MUST(rmdir(cgroups[i]));
        MUST(nftw(".", discard, 8, FTW_DEPTH | FTW_PHYS));
        if (status) return 1;
    }
}
