use std::fs::{self, File};
use std::io::{self, BufReader, Write, pipe};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::thread::{self, JoinHandle};

use tempfile::{TempDir, tempdir};

use super::listing::{Attributes, Kind};
use super::wire::{self, Change, Order, Part};
use super::{Mirror, Sender, Tree, is_broken, receive};

fn tree(folder: &Path) -> Tree {
    let enter = |work: &mut dyn FnMut()| {
        work();
        Ok(())
    };
    Tree::open(folder, enter, Box::new(|| false)).unwrap()
}

fn shell(folder: impl AsRef<Path>, script: &str) -> String {
    let ended = Command::new("sh").args(["-ec", script]).current_dir(folder).output().unwrap();
    assert!(ended.status.success(), "{script}: {ended:?}");
    String::from_utf8_lossy(&ended.stdout).into_owned()
}

fn folders(script: &str) -> (TempDir, TempDir) {
    let from = tempdir().unwrap();
    shell(&from, script);
    (from, tempdir().unwrap())
}

/// GNU tar is the judge.
fn assert_equal(from: &TempDir, to: &TempDir) {
    let script =
        "t() { tar -c --sort=name --numeric-owner .; }; t | tar -tv --full-time; t | cksum";
    assert_eq!(shell(from, script), shell(to, script));
}

/// Lets a function see or change each write.
struct Tapped<F>(io::PipeWriter, F);

impl<F: FnMut(&mut Vec<u8>) -> io::Result<()>> Write for Tapped<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut own = bytes.to_vec();
        self.1(&mut own)?;
        self.0.write_all(&own).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn connect(
    (from, to): (&TempDir, &TempDir),
    tap: impl FnMut(&mut Vec<u8>) -> io::Result<()> + Send + 'static,
) -> (Sender, JoinHandle<io::Result<()>>) {
    let ((orders, ordered), (answers, mut answered)) = (pipe().unwrap(), pipe().unwrap());
    let copy = tree(to.path());
    let receiver = thread::spawn(move || receive(copy, &mut BufReader::new(orders), &mut answered));
    let (input, out) = (Box::new(BufReader::new(answers)), Box::new(Tapped(ordered, tap)));
    (Sender::begin(tree(from.path()), input, out).unwrap(), receiver)
}

#[test]
fn a_later_round_sends_only_what_differs_and_ends_with_equal_folders() {
    let (from, to) = folders(
        "mkdir -p b f/g; for it in a b/c d f/g/h same; do echo $it >$it; done; ln -s a e; mkfifo pipe
         ln a linked; ln b/c parted; chmod 500 f/g; chmod 4444 same; seq 500000 >large; truncate -s 20M hole",
    );
    let attribute =
        |of: &TempDir, name| rustix::fs::getxattr(of.path().join(name), "user.a", &mut [0; 8]);
    for name in ["a", "b"] {
        let flags = rustix::fs::XattrFlags::empty();
        rustix::fs::setxattr(from.path().join(name), "user.a", b"1", flags).unwrap();
    }
    let (mut sender, receiver) = connect((&from, &to), |_| Ok(()));
    assert!(sender.send_round().unwrap() < 4 << 20);
    assert_equal(&from, &to);
    shell(&from, "printf x | dd of=large bs=1 seek=1000000 conv=notrunc");
    assert_eq!(sender.send_round().unwrap(), 128 << 10);

    // So that its number isn't used again.
    let same = File::open(to.path().join("same")).unwrap();
    // Only its contents show that `a` has changed.
    shell(&from, "touch -r a time; echo 9 >a; touch -r time a; rm time parted e; cp -p b/c parted");
    shell(&from, "chmod 700 f/g; rm -r f d; ln -s b f; echo 6 >e; mkdir d; echo >d/new; ln same x");
    shell(&from, "fallocate -p -o 0 -l 2M large");
    rustix::fs::removexattr(from.path().join("b"), "user.a").unwrap();
    sender.finish().unwrap();
    receiver.join().unwrap().unwrap();
    assert_equal(&from, &to);
    let stat = |of: &TempDir, name| of.path().join(name).metadata().unwrap();
    assert_eq!(stat(&to, "x").ino(), same.metadata().unwrap().ino());
    assert_eq!(stat(&to, "a").mtime_nsec(), stat(&from, "a").mtime_nsec());
    assert!(stat(&to, "hole").blocks() < 64 && stat(&to, "large").blocks() < 4_000);
    assert!(attribute(&to, "a") == Ok(1) && attribute(&to, "b").is_err());
}

#[test]
fn a_mirror_finds_each_change_of_files_that_had_settled() {
    let (from, to) = folders(
        "mkdir a b; echo 1 >a/f; echo 2 >b/f; touch -r a/f b/f; echo 3 >same; echo 4 >hidden; ln same linked
         seq 500000 >large; truncate -s 20M hole; sleep 3",
    );
    let mut mirror = Mirror::new(tree(from.path()), tree(to.path()));
    assert!(mirror.copy_round().unwrap() < 4 << 20);
    assert_equal(&from, &to);
    shell(&from, "printf x | dd of=large bs=1 seek=1000000 conv=notrunc");
    assert_eq!(mirror.copy_round().unwrap(), 128 << 10);

    // None of these changes a length or a time of modification.
    shell(&from, "touch -r hidden time; echo 9 >hidden; touch -r time hidden; rm time");
    shell(&from, "mv a c; mv b a; mv c b; rm linked");
    shell(&from, "printf y | dd of=large bs=1 seek=2000000 conv=notrunc; echo 5 >new");
    mirror.finish().unwrap();
    assert_equal(&from, &to);
}

#[test]
fn random_changes_during_and_between_rounds_end_with_equal_folders() {
    const NAMES: [&str; 7] = ["a", "b", "c", "a/a", "a/b", "a.b", "a/a/a"];
    const STEPS: [&str; 12] = [
        "seq N >X",
        "seq N >>X",
        "truncate -s N0 X",
        "rm -rf X",
        "mkdir -p X",
        "ln -f X Y",
        "ln -f X Y",
        "ln -sfT none/Y X",
        "mv -T X Y",
        "chmod 711 X",
        "touch -hd @N X",
        "fallocate -p -l N0 X",
    ];
    for seed in 1..=25_usize {
        let (from, to) = folders("");
        let mut state = seed;
        let mut next = |below: usize| {
            state = state * 48_271 % 0x7fff_ffff;
            state % below
        };
        let [first, during, last] = [(); 3].map(|()| {
            let step = |_| {
                let step =
                    STEPS[next(12)].replace('X', NAMES[next(7)]).replace('Y', NAMES[next(7)]);
                step.replace('N', &next(60_000).to_string()) + " || :\n"
            };
            String::from_iter((0..16).map(step))
        });
        shell(&from, &first);
        let (path, mut writes) = (from.path().to_owned(), 0);
        // The first two writes come before the first round.
        let (mut sender, receiver) = connect((&from, &to), move |_| {
            writes += 1;
            if writes == 3 {
                shell(&path, &during);
            }
            Ok(())
        });
        sender.send_round().unwrap();
        if seed % 2 == 0 {
            sender.send_round().unwrap();
        }
        shell(&from, &last);
        assert_eq!(
            format!("{:?}", (sender.finish(), receiver.join().unwrap())),
            "(Ok(()), Ok(()))",
            "{seed}"
        );
        assert_equal(&from, &to);
    }
}

#[test]
fn a_file_that_is_shortened_during_a_round_is_repaired_by_the_next() {
    for hole in ["", "truncate -s 64M a"] {
        let (from, to) = folders(&format!("seq 500000 >a; {hole}"));
        let file = File::options().write(true).open(from.path().join("a")).unwrap();
        let shorten =
            move |it: &mut Vec<u8>| if it.len() > 1_000 { file.set_len(2) } else { Ok(()) };
        let (mut sender, receiver) = connect((&from, &to), shorten);
        sender.send_round().unwrap();
        sender.finish().unwrap();
        receiver.join().unwrap().unwrap();
        assert_eq!(fs::read(to.path().join("a")).unwrap(), b"1\n");
    }
}

#[test]
fn damaged_data_is_found_and_a_new_connection_goes_on() {
    let (from, to) = folders("seq 500000 >a");
    let damage = |bytes: &mut Vec<u8>| {
        if bytes.starts_with(b"1\n2\n3\n") {
            bytes[0] = b'x';
        }
        Ok(())
    };
    let (mut sender, receiver) = connect((&from, &to), damage);
    sender.send_round().unwrap();
    let failure = sender.finish().unwrap_err();
    assert!(failure.to_string().starts_with("./a: the copy differs"), "{failure}");
    assert!(!is_broken(&failure) && is_broken(&receiver.join().unwrap().unwrap_err()));

    let (mut sender, _) = connect((&from, &to), |_| Ok(()));
    assert_eq!(sender.send_round().unwrap(), 128 << 10);
    assert_equal(&from, &to);
}

#[test]
fn no_order_reaches_a_file_outside_of_the_copy() {
    let (top, _) =
        folders("mkdir copy out; echo 1 >out/f; ln -s ../out copy/d; ln -s ../out/f copy/f");
    let outside = || shell(&top, "ls -lRn --full-time out; ls -A; stat -c %a .; cat out/f");
    let (before, plain) = (outside(), Attributes::default);
    let absolute = format!("{}/out/f", top.path().display());
    for name in
        ["..", "./..", "../out/f", "./../new", "./d/f", "./d/new", "./d/", &absolute, "./f", "./d"]
    {
        for (name, change) in [
            (name, Change::Unlock),
            (name, Change::Lock(plain())),
            (name, Change::Update(0, plain())),
            (name, Change::Create(Kind::File { length: 0 }, plain())),
            (name, Change::Create(Kind::Folder, plain())),
            (name, Change::Create(Kind::Fifo, plain())),
            (name, Change::Create(Kind::Symlink(b"x".into()), plain())),
            ("./link", Change::Create(Kind::Link(name.into()), plain())),
            (name, Change::Remove),
        ] {
            let mut orders = Vec::new();
            wire::write(&mut orders, &(wire::VERSION, 0_u64)).unwrap();
            wire::write(&mut orders, &Order::Change(name.into(), change)).unwrap();
            wire::write(&mut orders, &Part::End).unwrap();
            let _ = receive(tree(&top.path().join("copy")), &mut &orders[..], &mut Vec::new());
        }
        assert_eq!(outside(), before, "{name}");
    }
}
