//! Lists a folder without what `.dockerignore` or `.gitignore` excludes.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use globset::{GlobBuilder, GlobMatcher};

use crate::DEPTH_MAX;
use crate::root::about;

/// The most files and folders in one listing.
const SELECTED_FILES_MAX: usize = 500_000;

/// Patterns of paths that are left out. The last one that matches a path, or a folder above it, decides.
#[derive(Debug, Clone)]
pub struct Selection {
    /// Patterns are relative to it.
    base: PathBuf,
    rules: Vec<Rule>,
    reads_gitignore: bool,
    keeps_files: bool,
    /// No pattern applies to them.
    tracked: HashSet<PathBuf>,
}

#[derive(Debug, Clone)]
struct Rule {
    matcher: GlobMatcher,
    is_exception: bool,
    is_for_folders: bool,
}

impl Selection {
    /// Everything at or below `base`.
    pub fn all(base: &Path) -> Self {
        Self {
            base: base.to_owned(),
            rules: Vec::new(),
            reads_gitignore: false,
            keeps_files: false,
            tracked: HashSet::new(),
        }
    }

    /// What Git would take of `base`, by the `.gitignore` files there and below, and by `.git/info/exclude`.
    pub fn of_git(base: &Path) -> Self {
        let mut selection = Self { reads_gitignore: true, ..Self::all(base) };
        selection.add("**/.git", false, false).expect("it is a valid pattern");
        selection
    }

    /// Also leaves out what a user's own ignore file names. The repository's files override it.
    #[must_use]
    pub fn ignoring(mut self, file: Option<&Path>) -> Self {
        if let Some(file) = file {
            self.read_patterns(file, "");
        }
        self
    }

    /// Keeps these files, which Git has in spite of a pattern, and the folders above them.
    #[must_use]
    pub fn tracking(mut self, files: impl Iterator<Item = PathBuf>) -> Self {
        files.for_each(|file| self.tracked.extend(file.ancestors().map(Path::to_owned)));
        self
    }

    /// Leaves out only whole folders, and the files of SQLite.
    #[must_use]
    pub fn keeping_files(self) -> Self {
        Self { keeps_files: true, ..self }
    }

    /// Adds the lines of a `.dockerignore`.
    ///
    /// # Errors
    /// The number of a line that is no pattern, and why.
    pub fn add_dockerignore(&mut self, text: &str) -> Result<(), String> {
        for (index, line) in
            text.split(['\n', '\r']).enumerate().filter(|it| !it.1.starts_with('#'))
        {
            let exception = line.trim().strip_prefix('!');
            let parts = exception.unwrap_or(line).trim().split('/');
            let pattern = Vec::from_iter(parts.filter(|part| !matches!(*part, "" | "."))).join("/");
            if !pattern.is_empty() {
                let number = if text.contains("\r\n") { index / 2 + 1 } else { index + 1 };
                self.add(&pattern, exception.is_some(), false)
                    .map_err(|why| format!("{number}: {why}"))?;
            }
        }
        Ok(())
    }

    /// The paths below the folder `top`, relative to it, each after its parent. Links aren't followed.
    ///
    /// # Errors
    /// They name the file.
    pub fn list(mut self, top: &Path) -> io::Result<Vec<PathBuf>> {
        let above = top.ancestors().skip(1).take_while(|it| it.starts_with(&self.base));
        Vec::from_iter(above).into_iter().rev().for_each(|folder| self.read_gitignore(folder));
        let mut found = Vec::new();
        self.visit(top, Path::new(""), &mut found)?;
        Ok(found)
    }

    fn visit(
        &mut self,
        folder: &Path,
        relative: &Path,
        found: &mut Vec<PathBuf>,
    ) -> io::Result<()> {
        let failed = |error: io::Error| about(folder.display().to_string(), error);
        if found.len() > SELECTED_FILES_MAX || relative.components().count() >= DEPTH_MAX - 2 {
            let why = format!(
                "more than {SELECTED_FILES_MAX} files, or folders that are nested too deeply"
            );
            return Err(failed(io::Error::other(why)));
        }
        self.read_gitignore(folder);
        let entries = fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut entries = entries.map_err(failed)?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let (path, is_folder) = (entry.path(), entry.file_type().map_err(failed)?.is_dir());
            let is_kept = self.keeps_files && !is_folder && !self.is_data(&path);
            let is_ignored =
                !is_kept && !self.tracked.contains(&path) && self.ignores(&path, is_folder);
            if is_ignored && !(is_folder && self.may_except_below(&path)) {
                continue;
            }
            let (name, before) = (relative.join(entry.file_name()), found.len());
            found.push(name.clone());
            if is_folder {
                self.visit(&path, &name, found)?;
            }
            if is_ignored && found.len() == before + 1 {
                found.pop();
            }
        }
        Ok(())
    }

    /// Whether it is a database, or in an ignored folder that is listed for a tracked file.
    fn is_data(&self, file: &Path) -> bool {
        is_sqlite_name(file) || file.parent().is_some_and(|it| self.ignores(it, true))
    }

    fn ignores(&self, path: &Path, is_folder: bool) -> bool {
        let Ok(path) = path.strip_prefix(&self.base) else { return false };
        let matches = |rule: &&Rule| {
            let own = path.ancestors().skip(usize::from(rule.is_for_folders && !is_folder));
            own.take_while(|it| !it.as_os_str().is_empty()).any(|it| rule.matcher.is_match(it))
        };
        self.rules.iter().rev().find(matches).is_some_and(|rule| !rule.is_exception)
    }

    /// Git never looks into a folder that it ignores.
    fn may_except_below(&self, folder: &Path) -> bool {
        let name = folder.strip_prefix(&self.base).unwrap_or(folder).to_string_lossy();
        let reaches = |rule: &Rule| {
            let pattern = rule.matcher.glob().glob();
            let fixed = pattern.split(['*', '?', '[', '\\']).next().unwrap_or_default();
            let is_deep = pattern.contains('/') || pattern.contains("**");
            is_deep && (fixed.starts_with(&*name) || name.starts_with(fixed))
        };
        !self.reads_gitignore && self.rules.iter().filter(|it| it.is_exception).any(reaches)
    }

    fn read_gitignore(&mut self, folder: &Path) {
        let Some(relative) = folder.strip_prefix(&self.base).ok().filter(|_| self.reads_gitignore)
        else {
            return;
        };
        let prefix = String::from_iter(
            relative.iter().map(|part| globset::escape(&part.to_string_lossy()) + "/"),
        );
        if relative.as_os_str().is_empty() {
            self.read_patterns(&folder.join(".git/info/exclude"), "");
        }
        self.read_patterns(&folder.join(".gitignore"), &prefix);
    }

    fn read_patterns(&mut self, file: &Path, prefix: &str) {
        let bytes = fs::read(file).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim_end);
        for line in lines.filter(|it| !it.is_empty() && !it.starts_with('#')) {
            let exception = line.strip_prefix('!');
            let pattern = exception.unwrap_or(line).trim_end_matches('/');
            let anywhere = if pattern.contains('/') { "" } else { "**/" };
            let pattern = format!("{prefix}{anywhere}{}", pattern.trim_start_matches('/'));
            // Git passes over an invalid one too.
            let _ = self.add(&pattern, exception.is_some(), line.ends_with('/'));
        }
    }

    fn add(
        &mut self,
        pattern: &str,
        is_exception: bool,
        is_for_folders: bool,
    ) -> Result<(), String> {
        // Neither program has alternatives. For Docker, `**.log` is such a file at any depth.
        let mut pattern = pattern.replace('{', "[{]").replace('}', "[}]");
        if let Some(rest) =
            pattern.strip_prefix("**").filter(|it| !it.is_empty() && !it.starts_with('/'))
        {
            pattern = format!("**/*{rest}");
        }
        let glob =
            GlobBuilder::new(&pattern).literal_separator(true).backslash_escape(true).build();
        let matcher = glob.map_err(|error| error.to_string())?.compile_matcher();
        self.rules.push(Rule { matcher, is_exception, is_for_folders });
        Ok(())
    }
}

/// Whether a file is named as an SQLite database or its log usually is.
pub fn is_sqlite_name(file: &Path) -> bool {
    let ending = file.extension().unwrap_or_default().to_string_lossy();
    matches!(ending.split('-').next(), Some("sqlite" | "sqlite3" | "db"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree() -> tempfile::TempDir {
        let top = tempfile::tempdir().unwrap();
        for file in ["a.log", "main.py", "data/db", "data/keep/x", "src/b.log", ".git/HEAD"] {
            fs::create_dir_all(top.path().join(file).parent().unwrap()).unwrap();
            fs::write(top.path().join(file), "").unwrap();
        }
        top
    }

    fn files(selection: Selection, top: &Path) -> String {
        let all = selection.list(top).unwrap().into_iter().filter(|it| top.join(it).is_file());
        Vec::from_iter(all.map(|it| it.display().to_string())).join(" ")
    }

    #[test]
    fn patterns_of_docker_begin_at_the_top_and_have_exceptions_in_ignored_folders() {
        let top = tree();
        for (text, expected) in [
            ("*.log\r\n# data\r\n./.git/\r\n", "data/db data/keep/x main.py src/b.log"),
            ("**/*.log\n.git\ndata\n!data/keep", "data/keep/x main.py"),
            ("*\n!src\n!*.py\n**.log", "main.py"),
        ] {
            let mut selection = Selection::all(top.path());
            selection.add_dockerignore(text).unwrap();
            assert_eq!(files(selection, top.path()), expected, "{text}");
        }
        assert!(
            Selection::all(top.path()).add_dockerignore("a\n[b").unwrap_err().starts_with("2: ")
        );
    }

    #[test]
    fn patterns_of_git_apply_at_any_depth_below_their_file() {
        let top = tree();
        fs::write(top.path().join(".gitignore"), "*.log\nkeep/\n.gitignore\n").unwrap();
        fs::write(top.path().join("src/.gitignore"), "!b.log\nmain.py\n").unwrap();
        assert_eq!(files(Selection::of_git(top.path()), top.path()), "data/db main.py src/b.log");
        assert_eq!(files(Selection::of_git(top.path()), &top.path().join("data")), "db");
        fs::create_dir_all(top.path().join(".git/info")).unwrap();
        fs::write(top.path().join(".git/info/exclude"), "db\n").unwrap();
        assert_eq!(files(Selection::of_git(top.path()), top.path()), "main.py src/b.log");
    }

    #[test]
    fn a_repository_overrides_the_ignore_file_of_a_user() {
        let (top, own) = (tree(), tempfile::NamedTempFile::new().unwrap());
        fs::write(&own, "*.log\ndata/\n.gitignore\n").unwrap();
        fs::write(top.path().join(".gitignore"), "!a.log\n").unwrap();
        let selection = Selection::of_git(top.path()).ignoring(Some(own.path()));
        assert_eq!(files(selection, top.path()), "a.log main.py");
    }

    #[test]
    fn ignored_settings_and_tracked_files_can_be_kept_without_ignored_data() {
        let top = tree();
        fs::write(top.path().join(".gitignore"), "*.log\ndata\n*.db*\n").unwrap();
        fs::write(top.path().join("local.db-wal"), "").unwrap();
        let tracked = [top.path().join("data/keep/x")].into_iter();
        let selection = Selection::of_git(top.path()).tracking(tracked).keeping_files();
        assert_eq!(files(selection, top.path()), ".gitignore a.log data/keep/x main.py src/b.log");
    }
}
