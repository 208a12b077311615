//! A job's files in the cluster's blobs: `--upload`, `meros job fetch`, and stored logs.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use meros_api::jobs::{Attempt, Run};
use meros_archive::{Root, Selection, Unpacking, git};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::namespace_of;
use meros_cli_shared::output::terminal::escape;
use meros_runtime::text_file;
use serde_json::{Value, json};

use super::title;
use crate::blobs::{Blobs, Part};

/// Small files are spread over so many archives, so that a change sends only a part of them.
const BUCKETS: u8 = 16;
/// Larger files have an archive each, as long as there are no more than `OWN_ARCHIVES_MAX`.
const SHARED_BYTES_MAX: u64 = 1 << 20;
const OWN_ARCHIVES_MAX: usize = 128;

/// Sends what the namespace of `job` lacks of a folder. Returns it as inputs.
pub(super) async fn upload(master: &str, job: &str, folder: &Path) -> Result<Vec<Value>, Failure> {
    let failed = |error: io::Error| Failure::new(format!("--upload {}: {error}", folder.display()));
    let top = fs::canonicalize(folder).map_err(failed)?;
    if !top.is_dir() {
        return Err(failed(io::Error::other("it is no folder")).hint("--file sends a single file"));
    }
    let blobs = open(master, job).await?;
    let (paths, mut inputs, mut sent) = (select(&top).map_err(failed)?, Vec::new(), 0);
    for group in groups(&top, &paths) {
        let part = Part::pack(0o755, |archive| {
            archive.keep_times();
            archive.add(Path::new("."), &top, &group)
        });
        let part = part
            .map_err(|error| failed(error).hint("list what the job doesn't need in .gitignore"))?;
        sent += if blobs.send(&part).await? { part.bytes } else { 0 };
        inputs.push(json!({"digest": part.digest}));
    }
    if let Some(link) = paths.iter().find(|it| leads_outside(&top, it)) {
        let link = escape(&folder.join(link).to_string_lossy()).into_owned();
        errln!("warning: {link} is a link to something outside the folder, which isn't sent");
    }
    let files = paths.iter().filter(|it| !top.join(it).is_dir()).count();
    let noun = if files == 1 { "file" } else { "files" };
    errln!("{} has {files} {noun}; sent {}", folder.display(), meros_web::show::bytes(sent));
    Ok(inputs)
}

fn leads_outside(top: &Path, relative: &Path) -> bool {
    let path = top.join(relative);
    path.is_symlink() && fs::canonicalize(path).is_ok_and(|it| !it.starts_with(top))
}

/// What neither Git nor `.dockerignore` excludes.
fn select(top: &Path) -> io::Result<Vec<PathBuf>> {
    let repository = top.ancestors().find(|it| it.join(".git").exists());
    let mut paths = match repository {
        Some(repository) => select_in_repository(repository, top)?,
        None => Selection::of_git(top).list(top)?,
    };
    let ignore = top.join(".dockerignore");
    if ignore.is_file() {
        let mut selection = Selection::all(top);
        let added = selection.add_dockerignore(&text_file::read(&ignore)?);
        added.map_err(|why| io::Error::other(format!(".dockerignore:{why}")))?;
        let kept = std::collections::HashSet::<_>::from_iter(selection.list(top)?);
        paths.retain(|it| kept.contains(it));
    }
    Ok(paths)
}

fn select_in_repository(repository: &Path, top: &Path) -> io::Result<Vec<PathBuf>> {
    let own = git::own_ignore_file();
    let of_git = |base| Selection::of_git(base).ignoring(own.as_deref());
    // The repository may ignore the folder itself.
    let is_ignored = repository != top && of_git(repository).list(top)?.is_empty();
    let base = if is_ignored { top } else { repository };
    of_git(base).tracking(git::tracked(top).into_iter()).list(top)
}

/// The folders come first. Each file's group depends only on its own name and size.
fn groups(top: &Path, paths: &[PathBuf]) -> Vec<Vec<PathBuf>> {
    let (mut folders, mut buckets, mut large) =
        (Vec::new(), BTreeMap::<_, Vec<_>>::new(), Vec::new());
    for path in paths.iter().cloned() {
        match fs::symlink_metadata(top.join(&path)) {
            Ok(it) if it.is_dir() => folders.push(path),
            Ok(it) if it.len() > SHARED_BYTES_MAX && large.len() < OWN_ARCHIVES_MAX => {
                large.push(vec![path]);
            }
            _ => {
                let hash = ring::digest::digest(&ring::digest::SHA256, path.as_os_str().as_bytes());
                buckets.entry(hash.as_ref()[0] % BUCKETS).or_default().push(path);
            }
        }
    }
    [folders].into_iter().chain(buckets.into_values()).chain(large).collect()
}

async fn open(master: &str, job: &str) -> Result<Blobs, Failure> {
    Blobs::open(master, &namespace_of(master, job).await?).await
}

/// Unpacks the outputs of a run. Those of several indexes go into a folder each.
pub(super) async fn fetch(
    master: &str,
    run: &Run,
    index: Option<u32>,
    to: &Path,
) -> Result<(), Failure> {
    let attempts = run.attempts().filter(|it| index.is_none_or(|index| index == it.index));
    let last =
        BTreeMap::from_iter(attempts.filter_map(|it| Some((it.index, it.outputs.as_ref()?))));
    if last.is_empty() {
        let hint = match run.ended_at {
            None => "they are stored when its task has ended",
            Some(_) => {
                "`meros job run --output PATH` names them, and `meros job why` says if one was missing"
            }
        };
        return Err(Failure::new(format!("{} has no outputs", title(run))).hint(hint));
    }
    let blobs = open(master, &run.job).await?;
    for (index, digest) in &last {
        let folder = if last.len() > 1 { to.join(index.to_string()) } else { to.to_owned() };
        let unpacked = unpack(blobs.download(digest).await?, &folder);
        unpacked.map_err(|error| Failure::new(format!("{}: {error}", folder.display())))?;
    }
    let each = if last.len() > 1 { ", in a folder for each index" } else { "" };
    outln!("the outputs of {} are in {}{each}", title(run), escape(&to.to_string_lossy()));
    Ok(())
}

/// Prints the stored logs of attempts.
pub(super) async fn print_logs(
    master: &str,
    job: &str,
    attempts: &[&Attempt],
) -> Result<(), Failure> {
    let blobs = open(master, job).await?;
    for attempt in attempts {
        let Some(digest) = &attempt.logs else {
            errln!("the logs of attempt {} weren't stored", attempt.attempt);
            continue;
        };
        let archive = blobs.download(digest).await?;
        let printed =
            tar::Archive::new(BufReader::new(archive)).entries().and_then(|mut entries| {
                entries.try_for_each(|entry| match entry? {
                    mut it if *it.path_bytes() == *b"stderr" => {
                        io::copy(&mut it, &mut io::stderr()).map(drop)
                    }
                    mut it => io::copy(&mut it, &mut io::stdout()).map(drop),
                })
            });
        match printed {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                return Err(Failure::new(error.to_string()));
            }
            _ => {}
        }
    }
    Ok(())
}

fn unpack(archive: File, folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    let unpacking = Unpacking { path: ".".to_owned(), name: None, keeps_owners: false };
    meros_archive::unpack(
        &Root::Directory(File::open(folder)?.into()),
        &unpacking,
        BufReader::new(archive),
    )
}
