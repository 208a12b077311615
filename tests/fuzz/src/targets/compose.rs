//! Compose files, definitions in YAML, and the values in both.

use std::fs;

use meros_compose::{Deployed, ProjectFlags, Selection, Sources, Stack, data};
use meros_draft::{constraints, fields, mounts, units, words};

use super::{Target, text, texts};

/// Aliases let a short text have as many nodes as the parser's budget allows.
const YAML_GROWTH: usize = 64 << 10;

pub(super) const TARGETS: &[Target] = &[
    Target {
        name: "compose",
        seeds: || {
            texts(&[
                include_str!("../../seeds/services.yaml"),
                include_str!("../../seeds/stack.yaml"),
                include_str!("../../seeds/includes.yaml"),
            ])
        },
        read: compose,
        growth: YAML_GROWTH,
    },
    Target {
        name: "yaml",
        seeds: || {
            texts(&[
                include_str!("../../seeds/definitions.yaml"),
                "type=bind,source=/a,\"target=/b,c\",readonly",
                "/a:/b:ro",
                "1.5g",
                "1h30m2.5s",
                "cpus:1.5;mem:2g",
                "node.labels.rack==r1",
                "rack:GROUP_BY:3",
                "sh -c 'echo \"a b\"'",
            ])
        },
        read: |bytes| text(bytes, |text| documents(text) | values(text)),
        growth: YAML_GROWTH,
    },
];

fn compose(bytes: &[u8]) -> bool {
    // Only the files of the project's own folder may be read.
    let written = String::from_utf8_lossy(bytes).replace('\0', "");
    if (written.contains("include") || written.contains("file"))
        && written.contains(['/', '~', '\\'])
    {
        return false;
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    let base = b"services: {base: {image: b, ports: [81], environment: {B: b}}}";
    for (name, contents) in
        [("compose.yaml", bytes), ("base.yaml", base), ("a.env", b"C='c d'\nD=${C}")]
    {
        fs::write(folder.path().join(name), contents).expect("it is ours");
    }
    let map = || {
        let (file, shell) = (folder.path().join("compose.yaml"), [("A".into(), "a".into())].into());
        let sources = Sources::read(&[file], &ProjectFlags::default(), shell);
        let (project, mut report) = sources.and_then(Sources::into_project).ok()?;
        let stack = Stack::of(&project, &Selection::default(), &Deployed::default(), &mut report);
        Some((stack.group(), report.errors.is_empty()))
    };
    let mapped = map();
    assert_eq!(mapped, map(), "the same files give the same definitions");
    mapped.is_some_and(|(_, is_valid)| is_valid)
}

fn documents(text: &str) -> bool {
    let Ok(documents) = data::parse("a.yaml", text) else { return false };
    for mut document in documents {
        if let Err((path, _)) = fields::resolve_units(&mut document.value) {
            document.places.of(&path);
        }
    }
    true
}

fn values(text: &str) -> bool {
    let amounts = [units::cpus(text), units::mebibytes(text), units::ratio(text)];
    assert!(amounts.iter().flatten().all(|it| it.is_finite() && *it >= 0.0), "{amounts:?}");
    let accepted = [
        amounts.iter().any(Result::is_ok),
        units::duration(text).is_ok(),
        units::resources(text).is_ok(),
        mounts::mount(text).is_ok(),
        mounts::volume(text).is_ok(),
        constraints::constraint(text).is_ok(),
        words::split(text).is_ok(),
    ];
    accepted.contains(&true)
}
