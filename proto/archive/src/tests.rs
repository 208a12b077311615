use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use tar::{Builder, EntryType, Header};
use tempfile::TempDir;

use crate::{
    Links, Repacking, Root, Unpacking, name_of, pack, pack_exactly, repack, unpack, unpack_exactly,
};

/// `a/` is a folder, `a=text` a file and `a>b` a link.
fn tree(entries: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for entry in entries.split_whitespace() {
        match (entry.split_once('='), entry.split_once('>')) {
            (Some((name, text)), _) => fs::write(dir.path().join(name), text).unwrap(),
            (_, Some((name, target))) => symlink(target, dir.path().join(name)).unwrap(),
            _ => fs::create_dir(dir.path().join(entry)).unwrap(),
        }
    }
    dir
}

/// The reverse of [`tree`].
fn listing(dir: &Path, prefix: &str) -> String {
    let mut paths = Vec::from_iter(fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()));
    paths.sort();
    let entries = paths.iter().map(|path| {
        let name = format!("{prefix}{}", path.file_name().unwrap().display());
        match fs::read_link(path) {
            Ok(target) => format!("{name}>{}", target.display()),
            _ if path.is_dir() => format!("{name}/ {}", listing(path, &format!("{name}/"))),
            _ => format!("{name}={}", fs::read_to_string(path).unwrap()),
        }
    });
    Vec::from_iter(entries.map(|it| it.trim().to_owned())).join(" ")
}

fn root(dir: &TempDir) -> Root {
    Root::Directory(File::open(dir.path()).unwrap().into())
}

fn packed(dir: &TempDir, path: &str, links: Links) -> Result<Vec<u8>, String> {
    let mut archive = Vec::new();
    pack(&root(dir), path, links, &mut archive).map(|()| archive).map_err(|it| it.to_string())
}

fn unpacked(dir: &TempDir, path: &str, name: Option<&str>, archive: &[u8]) -> Result<(), String> {
    let unpacking =
        Unpacking { path: path.into(), name: name.map(Into::into), keeps_owners: false };
    unpack(&root(dir), &unpacking, archive).map_err(|it| it.to_string())
}

/// Entries of a type, with a name and a link's target, whatever these are.
fn crafted(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for (kind, name, target) in entries {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_link_name_literal(target).unwrap();
        header.set_entry_type(*kind);
        header.set_mode(0o4755);
        header.set_size(0);
        header.set_cksum();
        builder.append(&header, std::io::empty()).unwrap();
    }
    builder.into_inner().unwrap()
}

#[test]
fn a_copy_follows_the_rules_of_docker_cp() {
    let source = tree("d/ d/f=1 l>/d/f up>../../../d");
    for (from, links, before, to, after) in [
        ("/d/f", Links::Keep, "", "new", Ok("new=1")),
        ("/d/f", Links::Keep, "", "new/", Err("new/: No such file")),
        ("/d/f", Links::Keep, "", "a/b", Err("a/b: No such file")),
        ("d/f", Links::Keep, "old=2", "/old", Ok("old=1")),
        ("d/f", Links::Keep, "o/", "o", Ok("o/ o/f=1")),
        ("d/f", Links::Keep, "o/ o/f/", "o", Err("f: a folder has this name")),
        ("d/f", Links::Keep, "o/ o/l>/old old=2", "o/l", Ok("o/ o/l>/old old=1")),
        ("d/f", Links::Keep, "l>../../new", "l", Ok("l>../../new new=1")),
        ("d/f", Links::Keep, "l>l", "l", Err("l: Too many levels")),
        ("d", Links::Keep, "", "new", Ok("new/ new/f=1")),
        ("d/", Links::Keep, "", "new/", Ok("new/ new/f=1")),
        ("d/.", Links::Keep, "", "new", Ok("new/ new/f=1")),
        ("d", Links::Keep, "old=2", "old", Err("old: a folder can't be copied to a file")),
        ("d", Links::Keep, "d/ d/g=2", "/", Ok("d/ d/f=1 d/g=2")),
        ("d", Links::Keep, "d=2", "/", Err("d/: d exists, and is not a folder")),
        ("d/.", Links::Keep, "o/", "o", Ok("o/ o/f=1")),
        ("/", Links::Keep, "", "..", Ok("d/ d/f=1 l>/d/f up>../../../d")),
        ("l", Links::Keep, "", "/", Ok("l>/d/f")),
        ("l", Links::Follow, "", "/", Ok("l=1")),
        ("up/f", Links::Keep, "", "/", Ok("f=1")),
        ("../../d/f", Links::Keep, "", "/", Ok("f=1")),
        ("/etc/passwd", Links::Keep, "", "/", Err("/etc/passwd: No such file")),
    ] {
        let target = tree(before);
        let copied = packed(&source, from, links)
            .and_then(|archive| unpacked(&target, to, Some(name_of(from)), &archive));
        let (found, case) = (listing(target.path(), ""), format!("{from} to {to} in {before:?}"));
        match (after, copied) {
            (Ok(after), copied) => assert_eq!((copied, &*found), (Ok(()), after), "{case}"),
            (Err(start), Err(why)) if why.starts_with(start) => assert_eq!(found, before, "{case}"),
            (Err(_), copied) => panic!("{case}: {copied:?}"),
        }
    }
}

#[test]
fn modes_times_long_names_and_all_kinds_of_files_are_kept() {
    let long = "n".repeat(200);
    let source = tree(&format!("d/ d/ro/ d/ro/{long}=1 d/x=2 d/l>./a//{long} d/s>./a//b/"));
    let at = |dir: &TempDir, name: &str| dir.path().join("d").join(name);
    fs::hard_link(at(&source, "x"), at(&source, "y")).unwrap();
    rustix::fs::mkfifoat(rustix::fs::CWD, at(&source, "pipe"), 0o600.into()).unwrap();
    let _socket = std::os::unix::net::UnixListener::bind(at(&source, "socket")).unwrap();
    for (name, mode) in [("x", 0o4751), ("ro", 0o550), ("pipe", 0o620)] {
        fs::set_permissions(at(&source, name), PermissionsExt::from_mode(mode)).unwrap();
    }
    File::open(at(&source, "ro")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    let (target, archive) = (tree(""), packed(&source, "d", Links::Keep).unwrap());
    for _ in 0..2 {
        unpacked(&target, "/", Some("d"), &archive).unwrap();
    }
    let about = |name| fs::symlink_metadata(at(&target, name)).unwrap();
    assert_eq!(["x", "ro", "pipe"].map(|it| about(it).mode()), [0o100_751, 0o40_550, 0o10_620]);
    assert_eq!((about("ro").mtime(), about("x").ino()), (0, about("y").ino()));
    assert_eq!(fs::read(at(&target, "ro").join(&long)).unwrap(), b"1");
    assert_eq!(fs::read_link(at(&target, "s")).unwrap().as_os_str(), "./a//b/");
    assert!(fs::read_link(at(&target, "l")).unwrap().ends_with(&long));
    assert_eq!(fs::read_dir(at(&target, "")).unwrap().count(), 6, "without the socket");
}

#[test]
fn no_archive_writes_outside_of_its_destination() {
    use EntryType::{Char, Directory, Link, Regular, Symlink};
    let (top, outside) = ((Directory, "d/", ""), "outside of what is copied");
    for (entries, why) in [
        (&[top, (Regular, "d/../../secret", "")][..], outside),
        (&[top, (Regular, "d/../other", "")], outside),
        (&[top, (Regular, "other", "")], outside),
        (&[(Regular, "/other", "")], outside),
        (&[top, (Link, "d/h", "../secret")], outside),
        (&[top, (Link, "d/h", "other")], outside),
        (&[top, (Symlink, "d/l", "../.."), (Regular, "d/l/secret", "")], "l is a link"),
        (&[top, (Symlink, "d/l", "../.."), (Directory, "d/l/", "")], "l is a link"),
        (&[top, (Symlink, "d/l", "../.."), (Link, "d/h", "d/l/secret")], "l is a link"),
        (&[(Symlink, "d", ".."), (Regular, "d/secret", "")], "d is a link"),
        (&[top, (Symlink, "d/l", "../../secret"), (Regular, "d/l", ""), (Char, "d/c", "")], ""),
    ] {
        let dir = tree("out/ out/other=1 secret=2");
        let path = dir.path().join("out").to_str().unwrap().to_owned();
        let unpacking = Unpacking { path, name: Some("d".into()), keeps_owners: false };
        let result = unpack(&Root::Own, &unpacking, &crafted(entries)[..]);
        let said = result.err().map(|it| it.to_string()).unwrap_or_default();
        assert!(said.contains(why) && said.is_empty() == why.is_empty(), "{entries:?}: {said}");
        let found = listing(dir.path(), "");
        let others = Vec::from_iter(found.split(' ').filter(|it| !it.starts_with("out/d")));
        assert_eq!(others, ["out/", "out/other=1", "secret=2"], "{entries:?}");
        assert_eq!(fs::metadata(dir.path().join("secret")).unwrap().nlink(), 1);
        assert!(!found.contains("out/d/c"));
    }
}

#[test]
fn any_archive_goes_into_a_folder_and_gets_its_missing_parents() {
    let archive = crafted(&[(EntryType::Regular, "/a/b", ""), (EntryType::Regular, "./c", "")]);
    let target = tree("f=1 o/");
    unpacked(&target, "o", None, &archive).unwrap();
    assert_eq!(unpacked(&target, "f", None, &archive), Err("f: Not a directory".into()));
    assert_eq!(listing(target.path(), ""), "f=1 o/ o/a/ o/a/b= o/c=");
}

#[test]
fn a_repacked_archive_has_another_top_name() {
    let source = tree("d/ d/f=1 d/l>f");
    fs::hard_link(source.path().join("d/f"), source.path().join("d/h")).unwrap();
    for (path, name, expected) in [
        ("d", "e", Ok("e/ e/f=1 e/h=1 e/l>f")),
        ("d/.", "e", Ok("e/ e/f=1 e/h=1 e/l>f")),
        ("d", ".", Ok("f=1 h=1 l>f")),
        ("d/f", "g", Err("no file".to_owned())),
    ] {
        let (names, refuses_file) =
            ([name_of(path), name].map(str::to_owned), Some("no file".into()));
        let (repacking, mut archive) =
            (Repacking { names, refuses_file, ..Repacking::default() }, Vec::new());
        let repacked =
            repack(&repacking, &packed(&source, path, Links::Keep).unwrap()[..], &mut archive);
        let target = tree("");
        let copied = repacked
            .map_err(|it| it.to_string())
            .and_then(|()| unpacked(&target, "/", None, &archive));
        assert_eq!(
            copied.map(|()| listing(target.path(), "")),
            expected.map(str::to_owned),
            "{path}"
        );
    }
}

#[test]
fn a_broken_archive_is_refused_and_replaces_no_file() {
    let source = tree(&format!("f={}", "x".repeat(2_000)));
    let archive = packed(&source, "f", Links::Keep).unwrap();
    let mut endless = Header::new_gnu();
    endless.set_entry_type(EntryType::GNULongName);
    endless.set_size(1 << 40);
    endless.set_cksum();
    for (archive, why) in [
        (Vec::new(), "incomplete"),
        (archive[..1_000].to_vec(), "incomplete"),
        ("no archive".repeat(100).into(), "read the tar archive"),
        ([endless.as_bytes(), &vec![b'a'; 2 << 20][..]].concat(), "header is too long"),
    ] {
        let target = tree("f=old");
        let said = unpacked(&target, "f", Some("f"), &archive).unwrap_err();
        assert!(said.contains(why), "{said}");
        assert_eq!(listing(target.path(), ""), "f=old");
    }
    let unfinished = unpacked(&tree(""), "/", None, &archive[..archive.len() - 1_024]);
    assert!(unfinished.unwrap_err().contains("incomplete"));
}

#[test]
fn devices_and_the_files_of_the_kernel_are_refused() {
    for (path, why) in [("/proc/self/status", "kernel"), ("/dev/null", "devices")] {
        let said = pack(&Root::Own, path, Links::Keep, Vec::new()).unwrap_err().to_string();
        assert!(said.contains(why), "{said}");
    }
    let dir = tree("");
    rustix::fs::mkfifoat(rustix::fs::CWD, dir.path().join("pipe"), 0o600.into()).unwrap();
    let said = unpacked(&dir, "pipe", Some("f"), &crafted(&[(EntryType::Regular, "f", "")]));
    assert_eq!(said, Err("pipe: it is neither a file nor a folder".into()));
}

#[test]
fn an_exact_copy_keeps_holes_and_attributes_and_gnu_tar_reads_it() {
    let (source, own, gnu) = (tree("d/ d/f=1 l>/etc"), tree(""), tree(""));
    let at = |dir: &TempDir, name: &str| dir.path().join(name);
    fs::hard_link(at(&source, "d/f"), at(&source, "same")).unwrap();
    // More parts than two headers list. One file ends with data, one with a hole, and one has nothing else.
    let files = [("data", 30, 0), ("hole", 2, 1 << 20), ("void", 0, 1 << 20)];
    for (name, parts, rest) in files {
        let file = File::create(at(&source, name)).unwrap();
        (1..=parts).for_each(|it| file.write_all_at(&[it; 3], u64::from(it) << 17).unwrap());
        file.set_len(file.metadata().unwrap().len() + rest).unwrap();
    }
    let attributes = [("d", "user.a", "1"), ("hole", "user.b=%", "2"), ("d/f", "user.c", "3\n\0")];
    for (name, key, value) in attributes {
        let flags = rustix::fs::XattrFlags::empty();
        rustix::fs::setxattr(at(&source, name), key, value.as_bytes(), flags).unwrap();
    }
    fs::set_permissions(at(&source, "hole"), fs::Permissions::from_mode(0o440)).unwrap();
    fs::set_permissions(source.path(), fs::Permissions::from_mode(0o751)).unwrap();

    let mut archive = tempfile::NamedTempFile::new().unwrap();
    pack_exactly(source.path(), &mut archive).unwrap();
    unpack_exactly(own.path(), 0, archive.reopen().unwrap()).unwrap();
    let mut tar = std::process::Command::new("tar");
    let ended = tar.arg("-xpf").arg(archive.path()).current_dir(&gnu).output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    for copy in [&own, &gnu] {
        assert!(listing(copy.path(), "") == listing(source.path(), ""));
        let stat = |name| at(copy, name).metadata().unwrap();
        assert!(files.iter().all(|it| stat(it.0).blocks() * 512 < stat(it.0).len() / 4));
        assert_eq!([".", "hole"].map(|it| stat(it).mode() & 0o7777), [0o751, 0o440]);
        assert_eq!(stat("same").ino(), stat("d/f").ino());
    }
    for (name, key, value) in attributes {
        let mut found = [0; 8];
        let length = rustix::fs::getxattr(at(&own, name), key, &mut found).unwrap();
        assert_eq!(&found[..length], value.as_bytes());
    }
}

#[test]
fn an_exact_copy_takes_no_attribute_of_a_host_and_no_holes_that_it_would_misread() {
    for (key, is_taken) in [("SCHILY.xattr.trusted.a", true), ("GNU.sparse.major", false)] {
        let (mut builder, dir) = (Builder::new(Vec::new()), tree(""));
        builder.append_pax_extensions([(key, &b"1"[..])]).unwrap();
        builder.append_path_with_name(tree("f=1").path().join("f"), "f").unwrap();
        let result = unpack_exactly(dir.path(), 0, &builder.into_inner().unwrap()[..]);
        assert_eq!(result.is_ok(), is_taken, "{result:?}");
        assert!(rustix::fs::getxattr(dir.path().join("f"), "trusted.a", &mut [0_u8; 8]).is_err());
    }
}

#[test]
fn the_owners_in_other_programs_archives_are_those_of_containers() {
    let (source, mut own, mut other) = (tree("f=1"), Vec::new(), Builder::new(Vec::new()));
    if std::os::unix::fs::chown(source.path().join("f"), Some(70), None).is_err() {
        return eprintln!("skipped: needs root");
    }
    pack_exactly(source.path(), &mut own).unwrap();
    other.append_path_with_name(source.path().join("f"), "d/f").unwrap();
    let owners = |archive: &[u8], names: &[&str]| {
        let copy = tree("");
        unpack_exactly(copy.path(), 200_000, archive).unwrap();
        Vec::from_iter(names.iter().map(|it| copy.path().join(it).metadata().unwrap().uid()))
    };
    assert_eq!(owners(&own, &[".", "f"]), [0, 70]);
    assert_eq!(
        owners(&other.into_inner().unwrap(), &[".", "d", "d/f"]),
        [200_000, 200_000, 200_070]
    );
}
