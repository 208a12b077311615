//! The same generated image, as Docker and as both formats of the store unpack it.
//!
//! Each case is a directory of one image, because Docker takes a second for each image.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use super::generated::{LAYERS, cases};
use crate::layer::{LastLink, Merged};
use crate::test_images::{
    Layer, TestStore, archive_of, config_of, copy_of, details, is_root, walk,
};

const CASES: usize = 150;

/// The output of a script, which has `docker` talk to the tests' daemon.
fn shell(directory: &Path, socket: &str, script: &str) -> String {
    let mut command = Command::new("sh");
    command
        .args(["-ec", script])
        .current_dir(directory)
        .env("DOCKER_HOST", format!("unix://{socket}"));
    let output = command.output().expect("a shell");
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Docker adds `/etc`, `/dev` and the like.
fn tree(root: &Path) -> BTreeMap<String, String> {
    walk(root, &details).into_iter().filter(|it| it.0.starts_with("case")).collect()
}

#[tokio::test]
async fn generated_layers_give_the_same_files_as_in_docker() {
    let (Ok(socket), true) = (std::env::var("MEROS_TEST_DOCKER"), is_root()) else {
        return eprintln!("skipped: needs root and MEROS_TEST_DOCKER");
    };
    let seed =
        std::env::var("MEROS_FUZZ_SEED").map_or(0, |it| it.parse::<u64>().expect("a number"));
    let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
    let mut runner = TestRunner::new_with_rng(Config::default(), random);
    let all = Vec::from_iter(
        (0..CASES).map(|_| cases().new_tree(&mut runner).expect("a case").current()),
    );
    let layers = Vec::from_iter((0..LAYERS).map(|number| {
        let add = |layer, (index, case): (usize, &super::generated::Case)| {
            case.write(&format!("case{index}"), number, layer)
        };
        all.iter().enumerate().fold(Layer::default(), add)
    }));

    let (copying, stacking) = (TestStore::new(false, |_| ()), TestStore::new(true, |_| ()));
    let work = copying.directory.path();
    if shell(work, &socket, "docker info --format '{{.Driver}}'") != "overlay2" {
        return eprintln!("skipped: needs a Docker daemon with overlay2");
    }
    let name = format!("meros-layers-{}", std::process::id());
    copying.write("docker.tar", archive_of(&name, &config_of(&layers), &layers));
    let export = format!(
        "docker load --input docker.tar; trap 'docker rm {name}; docker rmi {name}' EXIT
         docker create --name {name} {name}; docker export --output exported.tar {name}
         mkdir docker; tar --extract --numeric-owner --directory docker --file exported.tar"
    );
    shell(work, &socket, &export);
    let expected = tree(&work.join("docker"));
    assert!(expected.len() > 5 * CASES, "only {} files", expected.len());

    let copied = copying.load(&layers).await.expect("Docker has loaded it");
    let stacked = stacking.load(&layers).await.expect("Docker has loaded it");
    let lower =
        Vec::from_iter(stacked.layers.iter().rev().map(|it| it.display().to_string())).join(":");
    // overlayfs lists a whiteout that hides nothing, for which tar exits with 1.
    let mount = format!(
        "mkdir mounted overlay; unshare --mount sh -ec \
         'mount -t overlay -o lowerdir={lower} overlay mounted; tar -cf overlay.tar -C mounted . || [ $? = 1 ]'
         tar --extract --numeric-owner --directory overlay --file overlay.tar"
    );
    shell(work, &socket, &mount);
    let mut results =
        vec![("copy", tree(copy_of(&copied).path())), ("overlayfs", tree(&work.join("overlay")))];

    // Looking a path up without a mount finds just these files, too.
    let written = copied.layers.iter().flat_map(|it| tree(it).into_keys());
    let paths = BTreeSet::from_iter(written.filter(|it| !it.contains(".wh.")));
    for (how, image) in [("lookup in a copy", &copied), ("lookup in overlayfs", &stacked)] {
        let root = Merged::new(image.layers.iter().map(AsRef::as_ref));
        let find = |path: &String| {
            let resolved = root.resolve(path.as_ref(), LastLink::Keep).ok()?;
            let (file, _) = resolved.found.filter(|_| resolved.path == Path::new(path))?;
            Some((path.clone(), details(&file)))
        };
        results.push((how, paths.iter().filter_map(find).collect()));
    }
    for (how, found) in results {
        let differing =
            expected.keys().chain(found.keys()).find(|it| expected.get(*it) != found.get(*it));
        if let Some(path) = differing {
            let index =
                path["case".len()..].split('/').next().and_then(|it| it.parse::<usize>().ok());
            let case = index.map(|index| &all[index]);
            panic!(
                "{path}: Docker has {:?}, {how} {:?}; {case:?}",
                expected.get(path),
                found.get(path)
            );
        }
    }
}
