//! A service's volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use meros_api::workload::Volume;
use meros_draft::units::mebibytes;
use meros_draft::{mounts, named_volumes, push};
use meros_proto::placeholders;

use crate::files::PASTED_HAS_NO_FILES;
use crate::folder_mounts::Folder;
use crate::implied_volumes;
use crate::named_volumes::{Choice, Declared};
use crate::node::{Node, normalised, switch};
use crate::project::Project;
use crate::report::Checked;
use crate::service::{Service, definition};
use crate::service_keys::{self, source_of};

/// The key of a top-level volume that makes it a persistent volume of Marathon.
pub(crate) const SIZE: &str = "x-meros-size";

/// One of a service's `volumes`, in either syntax.
struct Mount<'a> {
    node: &'a Node,
    kind: &'a str,
    /// Empty for an anonymous volume.
    source: &'a str,
    target: &'a str,
    is_read_only: bool,
    no_copy: bool,
    /// `z` or `Z`.
    selinux: Option<&'a str>,
    /// The task fails if the source is missing.
    must_exist: bool,
}

impl Mount<'_> {
    /// The value of `--volume`.
    fn short_form(&self, source: &str) -> String {
        let mode = if self.is_read_only { "ro" } else { "rw" };
        let options = [Some(mode), self.no_copy.then_some("nocopy"), self.selinux];
        format!(
            "{source}:{}:{}",
            self.target,
            Vec::from_iter(options.into_iter().flatten()).join(",")
        )
    }
}

pub(crate) fn volumes(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    let (mut mounts, mut all) = (BTreeMap::new(), borrowed(service)?);
    for item in node.items_at("volumes")? {
        all.push(read(service, item)?);
    }
    for mut mount in all {
        let item = mount.node;
        mount.target = mount.target.trim_end_matches('/');
        if !mount.target.starts_with('/') {
            return Err(item.message(format_args!(
                "the target {:?} must be an absolute path below /",
                mount.target
            )));
        }
        mounts.insert(mount.target, mount);
    }
    // An anonymous volume inside another mount is for the files of each new image.
    let is_nested = |target: &str| mounts.keys().any(|it| target.starts_with(&format!("{it}/")));
    let has_source =
        |it: &&Mount<'_>| it.kind != "volume" || !it.source.is_empty() || is_nested(it.target);
    let mut taken =
        Vec::from_iter(mounts.values().filter(has_source).map(|it| it.target.to_owned()));
    let in_memory =
        node.get("tmpfs").map(|it| node.items_at("tmpfs").unwrap_or(std::slice::from_ref(it)));
    taken.extend(in_memory.into_iter().flatten().map(|it| source_of(it).to_owned()));
    for path in implied_volumes::map(service, taken)? {
        mounts.remove(path.as_str());
    }
    let targets = BTreeSet::from_iter(mounts.keys().copied());
    for (target, mount) in &mounts {
        let added = match (mount.kind, mount.source) {
            ("tmpfs", _) => tmpfs(service, mount),
            ("bind", _) => bind(service, mount, &targets),
            (_, "") => {
                // Elsewhere the container's own files do the same, also without Docker.
                let is_nested = mounts.keys().any(|it| target.starts_with(&format!("{it}/")));
                if is_nested || node.is_on("read_only")? {
                    service.parameter("volume", target);
                }
                Ok(())
            }
            _ => named(service, mount),
        };
        service.report.check(added);
    }
    Ok(())
}

/// The mounts of the services in `volumes_from`, and of those that these have theirs from. Nearer ones come later.
fn borrowed<'a>(service: &mut Service<'a>) -> Checked<Vec<Mount<'a>>> {
    let (mut mounts, mut seen) = (Vec::new(), BTreeSet::from([service.name]));
    let mut open =
        Vec::from_iter(service.node.items_at("volumes_from")?.iter().map(|it| (it, false)));
    while let Some((from, was_read_only)) = open.pop() {
        let (name, is_read_only) = match from.text()?.split_once(':') {
            Some(("container", _)) => return Err(from.message("only services can be named")),
            Some((name, mode @ ("ro" | "rw"))) => (name, was_read_only || mode == "ro"),
            _ => (from.text()?, was_read_only),
        };
        if !seen.insert(name) {
            continue;
        }
        let other = definition(service, "services", name, from)?;
        let (own, further) = (other.items_at("volumes")?, other.items_at("volumes_from")?);
        let mut lacks_some = own.is_empty() && further.is_empty();
        for item in own.iter().rev() {
            match read(service, item)? {
                Mount { kind: "tmpfs", .. } => {}
                Mount { source: "", .. } => lacks_some = true,
                mount => {
                    mounts
                        .push(Mount { is_read_only: is_read_only || mount.is_read_only, ..mount });
                }
            }
        }
        if lacks_some {
            let why = "shares only paths and named volumes, not anonymous ones";
            if service.deployed.sends_folders && !service.deployed.has_app(service.name) {
                return Err(from.message(format_args!("{why}: give them names")));
            }
            service.report.warn(from, why);
        }
        open.extend(further.iter().map(|it| (it, is_read_only)));
    }
    mounts.reverse();
    Ok(mounts)
}

impl Project {
    /// Whether a service needs an agent with a Docker daemon for its socket.
    pub fn mounts_docker_socket(&self) -> bool {
        let services = self.root.entries_at("services").unwrap_or_default().iter();
        services
            .flat_map(|it| it.1.items_at("volumes").unwrap_or_default())
            .any(|it| source_of(it).ends_with("/docker.sock"))
    }
}

/// Whether one of the service's own volumes is a persistent one.
pub(crate) fn has_persistent(project: &Project, service: &Node) -> bool {
    service.items_at("volumes").unwrap_or_default().iter().any(|item| {
        let volume = project.root.get("volumes").and_then(|all| all.entry(source_of(item)));
        volume.is_some_and(|volume| volume.get(SIZE).is_some())
    })
}

fn read<'a>(service: &mut Service<'_>, item: &'a Node) -> Checked<Mount<'a>> {
    if item.is_map() { long(service, item) } else { short(service, item) }
}

/// `[SOURCE:]TARGET[:OPTIONS]`
fn short<'a>(service: &mut Service<'_>, node: &'a Node) -> Checked<Mount<'a>> {
    let (source, target, options) = match Vec::from_iter(node.text()?.split(':'))[..] {
        [drive, path, _, ..] if drive.len() == 1 && path.starts_with('\\') => {
            return Err(node.message("agents have no Windows paths"));
        }
        [target] => ("", target, ""),
        [source, target] if !source.is_empty() => (source, target, ""),
        [source, target, options] if !source.is_empty() => (source, target, options),
        _ => return Err(node.message("expecting SOURCE:TARGET or SOURCE:TARGET:ro")),
    };
    let kind = if source.starts_with(['.', '/', '~']) { "bind" } else { "volume" };
    let mut mount = Mount {
        node,
        kind,
        source,
        target,
        is_read_only: false,
        no_copy: false,
        selinux: None,
        must_exist: false,
    };
    for option in options.split_terminator(',') {
        match option {
            "ro" => mount.is_read_only = true,
            "nocopy" => mount.no_copy = true,
            // The last three only concern Docker Desktop.
            "rw" | "rprivate" | "cached" | "delegated" | "consistent" => {}
            "z" | "Z" => mount.selinux = Some(option),
            // Docker Compose passes over unknown ones.
            _ => service.report.warn(node, format_args!("the option {option:?} is ignored")),
        }
    }
    Ok(mount)
}

fn long<'a>(service: &mut Service<'_>, node: &'a Node) -> Checked<Mount<'a>> {
    service.report.keys(
        node,
        "type source target read_only consistency bind volume tmpfs",
        "image",
    )?;
    for (key, known, ignored) in [
        ("bind", "create_host_path selinux", "propagation recursive"),
        ("volume", "nocopy subpath", "labels"),
        ("tmpfs", "size mode", ""),
    ] {
        node.get(key).map_or(Ok(()), |it| service.report.keys(it, known, ignored))?;
    }
    if let Some(subpath) = node.get("volume.subpath") {
        return Err(subpath.message("isn't supported: only whole volumes are mounted"));
    }
    let kind = node.word_at("type", &["volume", "bind", "tmpfs"])?.unwrap_or("volume");
    Ok(Mount {
        node,
        kind,
        source: node.text_at("source")?.unwrap_or_default(),
        target: node.required("target")?.text()?,
        is_read_only: node.is_on("read_only")?,
        no_copy: node.is_on("volume.nocopy")?,
        selinux: node.word_at("bind.selinux", &["z", "Z"])?,
        must_exist: node.parse_at("bind.create_host_path", switch)? == Some(false),
    })
}

fn tmpfs(service: &mut Service<'_>, mount: &Mount<'_>) -> Checked {
    let (size, mode) =
        (mount.node.text_at("tmpfs.size")?, mount.node.parse_at("tmpfs.mode", octal)?);
    service.parameter("tmpfs", &mounts::tmpfs(mount.target, mount.is_read_only, size, mode));
    Ok(())
}

fn bind(service: &mut Service<'_>, mount: &Mount<'_>, targets: &BTreeSet<&str>) -> Checked {
    if mount.source.is_empty() {
        return Err(mount.node.message("'source' is missing"));
    }
    let Mount { node, source, target, is_read_only, .. } = *mount;
    let path = &match node.is_pasted() {
        // One of the agents, which isn't read here.
        true if source.starts_with('/') => normalised(Path::new(source)),
        true => return Err(node.message(PASTED_HAS_NO_FILES)),
        false => node.resolve(source),
    };
    if source.starts_with('/') {
        service.check_host_path(node, path)?;
    } else if !service.deployed.sends_folders {
        let why =
            "isn't copied and must exist on the agents; --send-files and `meros deploy` send it";
        service.report.warn(node, format_args!("{} {why}", path.display()));
    }
    if !node.is_pasted() && (Folder { node, path, target, is_read_only }).mount(service, targets)? {
        return Ok(());
    }
    let path = path.display().to_string();
    if mount.must_exist {
        if mount.selinux.is_some() {
            service.report.warn(mount.node, "'selinux' is ignored with create_host_path: false");
        }
        let mut fields = vec![
            "type=bind".to_owned(),
            format!("source={path}"),
            format!("target={}", mount.target),
        ];
        fields.extend(mount.is_read_only.then(|| "readonly".to_owned()));
        service.parameter("mount", &csv(fields));
    } else if mount.selinux.is_some() {
        service.parameter("volume", &mount.short_form(&path));
    } else {
        add_directory(service, &path, mount);
    }
    Ok(())
}

fn add_directory(service: &mut Service<'_>, path: &str, mount: &Mount<'_>) {
    let Mount { node, target, is_read_only, .. } = *mount;
    mounts::add_directory(&mut service.draft, path, target, is_read_only, &node.place());
}

/// `--mount` takes a line of CSV, and the options of NFS have commas.
fn csv(fields: Vec<String>) -> String {
    let quote = |field: String| match field.contains([',', '"']) {
        true => format!("\"{}\"", field.replace('"', "\"\"")),
        false => field,
    };
    Vec::from_iter(fields.into_iter().map(quote)).join(",")
}

fn named(service: &mut Service<'_>, mount: &Mount<'_>) -> Checked {
    let (project, key) = (service.project, mount.source);
    let volume = definition(service, "volumes", key, mount.node)?;
    service.report.keys(volume, "name external driver driver_opts", "labels")?;
    if let Some(size) = volume.parse_at(SIZE, mebibytes)? {
        return persistent(service, mount, volume, size);
    }
    let declared = Declared::new(project, key, volume);
    let reference = match declared.choose(service.deployed, mount.no_copy)? {
        Choice::Cluster(reference) => reference,
        Choice::Docker(why) => {
            return of_docker(service, mount, volume, &declared.name_in_docker()?, &why);
        }
    };
    declared.check_sharing(service.name, mount.node)?;
    if placeholders::are_in(mount.target) {
        return Err(mount.node.message("the target of a named volume can't have a template"));
    }
    let is_shared = service_keys::is_ordered(service.node) && declared.is_shared()?;
    if !reference.spec.is_shared() && (is_shared || !service_keys::is_ordered(service.node)) {
        service.warn_of_replicas(mount.node);
    }
    let (modes, place) = ((mount.is_read_only, is_shared), mount.node.place());
    named_volumes::add(&mut service.draft, &reference, mount.target, modes, &place);
    Ok(())
}

/// Docker's own volume `name`, for the reason `why`.
fn of_docker(
    service: &mut Service<'_>,
    mount: &Mount<'_>,
    volume: &Node,
    name: &str,
    why: &str,
) -> Checked {
    let driver = volume.text_at("driver")?.unwrap_or("local");
    let options = volume.entries_at("driver_opts")?;
    if driver == "local" && options.is_empty() {
        let what = "is Docker's own volume, which needs Docker and is empty on another agent";
        service.report.warn(volume, format_args!("{what}: {why}"));
        service.parameter("volume", &mount.short_form(name));
        return Ok(());
    }
    let mut fields = vec![
        "type=volume".to_owned(),
        format!("source={name}"),
        format!("target={}", mount.target),
        format!("volume-driver={driver}"),
    ];
    fields.extend(mount.is_read_only.then(|| "readonly".to_owned()));
    fields.extend(mount.no_copy.then(|| "volume-nocopy".to_owned()));
    for (option, value) in options {
        fields.push(format!("volume-opt={option}={}", value.text()?));
    }
    service.parameter("mount", &csv(fields));
    Ok(())
}

fn persistent(service: &mut Service<'_>, mount: &Mount<'_>, volume: &Node, size: f64) -> Checked {
    let (project, key) = (service.project, mount.source);
    if let Some(other) = ["external", "driver", "driver_opts"].iter().find_map(|it| volume.get(it))
    {
        return Err(other.message(format_args!("can't be combined with {SIZE}")));
    }
    let mounts_it = |item: &Node| source_of(item) == key;
    for (name, other) in project.root.entries_at("services")? {
        if name != service.name && other.items_at("volumes")?.iter().any(mounts_it) {
            return Err(mount
                .node
                .message(format_args!("a persistent volume can't be shared with {name}")));
        }
    }
    // The prefix avoids the sandbox's other files.
    let folder = format!("volume-{key}");
    let mut definition = Volume::at(&folder, false);
    definition.persistent.size.set(size.ceil() as u64);
    push(&mut service.container().volumes, definition);
    add_directory(service, &folder, mount);
    // Reservations need a role, and the name of the top-level group is always allowed.
    service
        .edit(volume)
        .role
        .set(project.namespace().unwrap_or(project.id.trim_start_matches('/')));
    Ok(())
}

/// Permissions as YAML 1.1 reads numbers: octal only after a 0.
pub(crate) fn octal(text: &str) -> Result<u32, String> {
    let mode = match text.strip_prefix("0o").or(text.starts_with('0').then_some(text)) {
        Some(digits) => u32::from_str_radix(digits, 8),
        None => text.parse(),
    };
    mode.map_err(|_| format!("{text:?} is not a mode such as 0444"))
}
