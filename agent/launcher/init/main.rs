//! Process 1 of a container with the option `init`: `init PROGRAM [ARGUMENT...]`.
//!
//! Starts the program, passes all signals on to it, reaps orphans, and exits with the program's status, which is
//! 128 and the number for a signal. It has to run in any image and to cost a few pages of memory, so it is static
//! and has no C library. `build.rs` compiles it.
//!
//! As `/dev/await-network` it instead waits until its network namespace has a default route, and becomes the program.

#![no_std]
#![no_main]
#![no_builtins]

use core::arch::{asm, global_asm};

#[cfg(target_arch = "x86_64")]
mod call {
    pub const READ: usize = 0;
    pub const WRITE: usize = 1;
    pub const SIGPROCMASK: usize = 14;
    pub const IOCTL: usize = 16;
    pub const GETPID: usize = 39;
    pub const SOCKET: usize = 41;
    pub const CONNECT: usize = 42;
    pub const BIND: usize = 49;
    pub const CLONE: usize = 56;
    pub const EXECVE: usize = 59;
    pub const EXIT: usize = 60;
    pub const WAIT: usize = 61;
    pub const KILL: usize = 62;
    pub const SETPGID: usize = 109;
    pub const SIGTIMEDWAIT: usize = 128;
}

#[cfg(target_arch = "aarch64")]
mod call {
    pub const IOCTL: usize = 29;
    pub const READ: usize = 63;
    pub const WRITE: usize = 64;
    pub const EXIT: usize = 93;
    pub const KILL: usize = 129;
    pub const SIGPROCMASK: usize = 135;
    pub const SIGTIMEDWAIT: usize = 137;
    pub const SETPGID: usize = 154;
    pub const GETPID: usize = 172;
    pub const SOCKET: usize = 198;
    pub const BIND: usize = 200;
    pub const CONNECT: usize = 203;
    pub const CLONE: usize = 220;
    pub const EXECVE: usize = 221;
    pub const WAIT: usize = 260;
}

const SIGCHLD: usize = 17;
const SIG_SETMASK: usize = 2;
const SIGNAL_SET_BYTES: usize = 8;
const TIOCSPGRP: usize = 0x5410;
const WNOHANG: usize = 1;
const ENOENT: isize = -2;
const ENOTDIR: isize = -20;
const PATH_MAX: usize = 4096;
const AF_INET: u16 = 2;
const AF_NETLINK: u16 = 16;
/// `SOCK_DGRAM | SOCK_CLOEXEC`.
const DATAGRAMS: usize = 2 | 0x80000;
const RTMGRP_IPV4_ROUTE: u32 = 0x40;
const ENETUNREACH: isize = -101;
const GATE: &[u8] = b"/dev/await-network";

/// A text that ends with NUL. It is null at the end of a list.
type Text = *const u8;

// The kernel leaves the number of arguments on the stack, followed by the arguments and the environment.
#[cfg(target_arch = "x86_64")]
global_asm!(".globl _start", "_start:", "mov rdi, rsp", "call {}", sym main);
#[cfg(target_arch = "aarch64")]
global_asm!(".globl _start", "_start:", "mov x0, sp", "bl {}", sym main);

unsafe extern "C" fn main(stack: *const usize) -> ! {
    // SAFETY: the stack is as described above, and each call gets pointers to what it reads or writes.
    unsafe {
        if *stack < 2 {
            fail(c"usage: init PROGRAM [ARGUMENT...]".as_ptr().cast(), 2);
        }
        let (argv, env) = (stack.add(2).cast(), stack.add(*stack + 2).cast());
        let name = bytes(*stack.add(1).cast());
        if name.len() == GATE.len() && name.iter().zip(GATE).all(|(a, b)| a == b) {
            await_route();
            execute(argv, env);
        }
        block(u64::MAX);
        match syscall(call::CLONE, [SIGCHLD, 0, 0, 0]) {
            0 => {
                lead_group();
                execute(argv, env)
            }
            child @ 1.. => supervise(child),
            _ => fail(*stack.add(2).cast(), 126),
        }
    }
}

unsafe fn supervise(child: isize) -> ! {
    let (all, mut status) = (u64::MAX, 0_i32);
    // SAFETY: the calls read `all` and write `status`.
    unsafe {
        loop {
            let signal = syscall(call::SIGTIMEDWAIT, [&raw const all as usize, 0, 0, SIGNAL_SET_BYTES]);
            if signal > 0 && signal as usize != SIGCHLD {
                syscall(call::KILL, [child as usize, signal as usize, 0, 0]);
            }
            while let ended @ 1.. = syscall(call::WAIT, [usize::MAX, &raw mut status as usize, WNOHANG, 0]) {
                match (ended == child, status & 0x7f) {
                    (true, 0) => exit(status >> 8),
                    (true, signal) => exit(128 + signal),
                    (false, _) => {}
                }
            }
        }
    }
}

/// Connecting a UDP socket sends nothing: it only looks a route up.
unsafe fn await_route() {
    #[repr(C)]
    struct Address(u16, u16, [u8; 4], u32, u32);
    static CHANGES: Address = Address(AF_NETLINK, 0, [0; 4], RTMGRP_IPV4_ROUTE, 0);
    // Reserved for documentation, so only a default route covers it.
    static ELSEWHERE: Address = Address(AF_INET, 9_u16.to_be(), [192, 0, 2, 1], 0, 0);
    let (size, mut byte) = (size_of::<Address>(), 0_u8);
    // SAFETY: the calls read the addresses and write `byte`.
    unsafe {
        let changes = syscall(call::SOCKET, [AF_NETLINK.into(), DATAGRAMS, 0, 0]) as usize;
        let probe = syscall(call::SOCKET, [AF_INET.into(), DATAGRAMS, 0, 0]) as usize;
        let mut result = syscall(call::BIND, [changes, &raw const CHANGES as usize, size, 0]);
        if result == 0 {
            loop {
                result = syscall(call::CONNECT, [probe, &raw const ELSEWHERE as usize, size, 0]);
                if result != ENETUNREACH {
                    break;
                }
                syscall(call::READ, [changes, &raw mut byte as usize, 1, 0]);
            }
        }
        if result != 0 {
            fail(c"can't wait for the network: sockets are forbidden".as_ptr().cast(), 125);
        }
    }
}

/// With a group of its own, the program gets a terminal's signals only once.
unsafe fn lead_group() {
    // SAFETY: the call reads `group`.
    unsafe {
        syscall(call::SETPGID, [0; 4]);
        let group = syscall(call::GETPID, [0; 4]) as i32;
        syscall(call::IOCTL, [0, TIOCSPGRP, &raw const group as usize, 0]);
        block(0);
    }
}

/// As `execvp` does.
unsafe fn execute(argv: *const Text, env: *const Text) -> ! {
    // SAFETY: both lists end with null. `path` has room for each byte and the NUL.
    unsafe {
        let (name, mut code) = (bytes(*argv), 127);
        let directories = if name.iter().any(|byte| *byte == b'/') { &[] } else { search_path(env) };
        let mut path = core::mem::MaybeUninit::<[u8; PATH_MAX]>::uninit();
        let path = path.as_mut_ptr().cast::<u8>();
        for directory in directories.split(|byte| *byte == b':') {
            let slash: &[u8] = if directory.is_empty() { b"" } else { b"/" };
            let mut length = 0;
            for part in [directory, slash, name] {
                for byte in part {
                    *path.add(length) = *byte;
                    length = (length + 1).min(PATH_MAX - 1);
                }
            }
            *path.add(length) = 0;
            let error = syscall(call::EXECVE, [path as usize, argv as usize, env as usize, 0]);
            if error != ENOENT && error != ENOTDIR {
                code = 126;
            }
        }
        fail(*argv, code)
    }
}

unsafe fn search_path(mut env: *const Text) -> &'static [u8] {
    // SAFETY: the list ends with null.
    unsafe {
        while !(*env).is_null() {
            if let [b'P', b'A', b'T', b'H', b'=', directories @ ..] = bytes(*env) {
                return directories;
            }
            env = env.add(1);
        }
    }
    &[]
}

unsafe fn bytes(text: Text) -> &'static [u8] {
    let mut length = 0;
    // SAFETY: the text ends with NUL, and lasts as long as the process.
    unsafe {
        while text.add(length).read_volatile() != 0 {
            length += 1;
        }
        core::slice::from_raw_parts(text, length)
    }
}

unsafe fn block(signals: u64) {
    // SAFETY: the call reads `signals`.
    unsafe { syscall(call::SIGPROCMASK, [SIG_SETMASK, &raw const signals as usize, 0, SIGNAL_SET_BYTES]) };
}

unsafe fn fail(name: Text, code: i32) -> ! {
    let reason: &[u8] = match code {
        126 => b": can't be executed\n",
        127 => b": not found\n",
        _ => b"\n",
    };
    // SAFETY: the call reads each part within its length.
    unsafe {
        for part in [b"init: ", bytes(name), reason] {
            syscall(call::WRITE, [2, part.as_ptr() as usize, part.len(), 0]);
        }
    }
    exit(code)
}

fn exit(code: i32) -> ! {
    loop {
        // SAFETY: it takes a number.
        unsafe { syscall(call::EXIT, [code as usize, 0, 0, 0]) };
    }
}

/// Returns a negative number for an error.
unsafe fn syscall(number: usize, [a, b, c, d]: [usize; 4]) -> isize {
    let result;
    // SAFETY: the kernel's convention; the caller answers for the arguments.
    unsafe {
        #[cfg(target_arch = "x86_64")]
        asm!(
            "syscall",
            inlateout("rax") number => result, in("rdi") a, in("rsi") b, in("rdx") c, in("r10") d,
            lateout("rcx") _, lateout("r11") _, options(nostack)
        );
        #[cfg(target_arch = "aarch64")]
        asm!(
            "svc 0",
            in("x8") number, inlateout("x0") a => result, in("x1") b, in("x2") c, in("x3") d, options(nostack)
        );
    }
    result
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    exit(125)
}
