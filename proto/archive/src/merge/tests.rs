use std::os::unix::fs::symlink;

use tempfile::{TempDir, tempdir};

use super::*;

fn write(folder: &Path, files: &[(&str, &str)]) {
    for (name, text) in files {
        fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
        fs::write(folder.join(name), text).unwrap();
    }
}

fn send(folder: &TempDir, version: &str, files: &[(&str, &str)]) -> io::Result<()> {
    let source = tempdir().unwrap();
    write(source.path(), files);
    merge(source.path(), version, folder.path(), None)
}

/// As `NAME=TEXT`, with `~` for a merge's folder of replaced files.
fn content(folder: &TempDir) -> String {
    let top = folder.path();
    let files = Selection::all(top).list(top).unwrap().into_iter();
    let files = files.filter(|it| top.join(it).is_file() && !it.ends_with(".meros-merged-v1"));
    let line = |path: std::path::PathBuf| {
        let text = fs::read_to_string(top.join(&path)).unwrap();
        match path.strip_prefix(REPLACED) {
            Ok(rest) => {
                format!("~{}={text}", std::path::PathBuf::from_iter(rest.iter().skip(1)).display())
            }
            Err(_) => format!("{}={text}", path.display()),
        }
    };
    Vec::from_iter(files.map(line)).join(" ")
}

#[test]
fn changes_of_both_sides_survive() {
    let folder = tempdir().unwrap();
    let first = [("both", "1"), ("gone", "1"), ("grown", "1"), ("own", "1"), ("setup", "1")];
    send(&folder, "one", &[&first[..], &[("src/a b%\n", "1")]].concat()).unwrap();
    write(folder.path(), &[("both", "s"), ("grown", "s"), ("own", "s"), ("src/upload", "s")]);
    fs::remove_file(folder.path().join("setup")).unwrap();
    let second = [("both", "2"), ("own", "1"), ("setup", "1"), ("src/a b%\n", "2")];
    send(&folder, "two", &second).unwrap();
    assert_eq!(content(&folder), "~both=s both=2 grown=s own=s src/a b%\n=2 src/upload=s");
    assert!(is_merged(folder.path(), "two") && !is_merged(folder.path(), "one"));
}

#[test]
fn a_database_in_use_is_neither_replaced_nor_removed() {
    let (folder, [first, second]) =
        (tempdir().unwrap(), [1, 2].map(|it| format!("SQLite format 3\0{it}")));
    send(&folder, "one", &[("a", &first), ("b", &first), ("c", &first), ("d", &first)]).unwrap();
    write(folder.path(), &[("a", "SQLite format 3\0s"), ("b-wal", "s"), ("c-wal", "s")]);
    send(&folder, "two", &[("a", &second), ("b", &second), ("d", &second)]).unwrap();
    let found = content(&folder).replace("SQLite format 3\0", "");
    assert_eq!(found, "a=s b=1 b-wal=s c=1 c-wal=s d=2");
}

#[test]
fn nothing_that_a_container_leaves_leads_out_of_the_folder() {
    let (folder, outside) = (tempdir().unwrap(), tempdir().unwrap());
    write(outside.path(), &[("a", "1"), ("b", "1")]);
    send(&folder, "one", &[("file", "1"), ("src/a", "1"), ("src/b", "1")]).unwrap();
    let record = folder.path().join(".meros-merged-v1");
    let text = fs::read_to_string(&record).unwrap();
    let name = outside.path().file_name().unwrap().to_str().unwrap();
    fs::write(&record, text.replace("src/b", &format!("../{name}/b"))).unwrap();
    fs::remove_dir_all(folder.path().join("src")).unwrap();
    fs::remove_file(folder.path().join("file")).unwrap();
    symlink(outside.path(), folder.path().join("src")).unwrap();
    symlink(outside.path().join("a"), folder.path().join("file")).unwrap();
    symlink(outside.path(), folder.path().join(REPLACED)).unwrap();
    let second = [("file", "2"), ("src/b", "2")];
    assert!(send(&folder, "two", &second).unwrap_err().to_string().contains("is a link"));
    fs::remove_file(folder.path().join(REPLACED)).unwrap();
    send(&folder, "two", &second).unwrap();
    assert_eq!(content(&outside), "a=1 b=1");
    assert!(content(&folder).ends_with("file=2 src/b=2"), "{}", content(&folder));
}

#[test]
fn a_rollback_undoes_an_interrupted_merge() {
    let (folder, first) = (tempdir().unwrap(), [("a", "1"), ("gone", "1"), ("z", "1")]);
    send(&folder, "one", &first).unwrap();
    // There is no place for the changed file, so the merge ends at it.
    write(folder.path(), &[(REPLACED, ""), ("z", "s")]);
    send(&folder, "two", &[("a", "2"), ("new", "2"), ("z", "2")]).unwrap_err();
    assert!(!is_merged(folder.path(), "one") && !is_merged(folder.path(), "two"));
    fs::remove_file(folder.path().join(REPLACED)).unwrap();
    send(&folder, "one", &first).unwrap();
    assert_eq!(content(&folder), "~a=2 ~z=s a=1 gone=1 z=1");
}

#[test]
fn the_stored_sample_tells_which_files_were_sent() {
    let folder = tempdir().unwrap();
    let sample = include_str!("../../../../tests/formats/0.4.0/merged-v1");
    write(folder.path(), &[(".meros-merged-v1", sample), ("src/a b%", "1"), ("upload", "s")]);
    assert!(is_merged(folder.path(), "one"));
    send(&folder, "two", &[]).unwrap();
    assert_eq!(content(&folder), "upload=s");
}
