//! How a task names a volume: as one of Docker's, with the driver [`DRIVER`]. Earlier agents refuse that.
//! Mesos's `CSIVolume` is a reference too.

use meros_proto::v1;
use meros_proto::v1::volume::source::csi_volume::StaticProvisioning;
use meros_proto::v1::volume::source::{CsiVolume, DockerVolume, Type};

use crate::csi::GRANT_KEY;
use crate::{LOCAL, Volume, check_name};

/// The driver of a Mesos `DockerVolume` that means a volume of the cluster.
pub const DRIVER: &str = "meros";
/// The option with the grant.
const GRANT: &str = "grant";
/// Comes before the name of an option of the volume's own driver.
pub(crate) const OPTION_PREFIX: &str = "opt.";

/// A volume in a task's namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reference {
    /// The volume's.
    pub name: String,
    /// What it is if it has to be created. Unless this is the default, an existing one must have the same storage.
    pub spec: Volume,
    /// A new volume starts without the image's files.
    pub nocopy: bool,
    /// What the leading master adds on the way to the agent. Frameworks leave it out.
    pub grant: Option<String>,
}

/// Whether a Mesos volume means a volume of the cluster.
pub fn is_reference(volume: &v1::Volume) -> bool {
    docker_volume(volume).is_some() || csi_volume(volume).is_some()
}

fn csi_volume(volume: &v1::Volume) -> Option<&CsiVolume> {
    volume.source.as_ref().filter(|it| it.r#type() == Type::CsiVolume)?.csi_volume.as_ref()
}

fn csi_storage(volume: &mut v1::Volume) -> Option<&mut StaticProvisioning> {
    volume.source.as_mut()?.csi_volume.as_mut()?.static_provisioning.as_mut()
}

fn docker_volume(volume: &v1::Volume) -> Option<&DockerVolume> {
    volume.source.as_ref()?.docker_volume.as_ref().filter(|it| it.driver() == DRIVER)
}

/// Appends a grant to each valid reference of a container. It replaces one that the framework has put there.
pub fn add_grants(info: &mut v1::ContainerInfo, issue: impl Fn(&Reference) -> String) {
    for volume in &mut info.volumes {
        let Some(Ok(reference)) = Reference::of(volume) else { continue };
        let grant = v1::Parameter { key: Some(GRANT.into()), value: Some(issue(&reference)) };
        if let Some(named) = volume.source.as_mut().and_then(|it| it.docker_volume.as_mut()) {
            named.driver_options.get_or_insert_default().parameter.push(grant);
        } else if let Some(storage) = csi_storage(volume) {
            storage.volume_context.insert(GRANT_KEY.to_owned(), grant.value().to_owned());
        }
    }
}

/// Undoes [`add_grants`].
pub fn remove_grants(info: &mut v1::ContainerInfo) {
    for storage in info.volumes.iter_mut().filter_map(csi_storage) {
        storage.volume_context.remove(GRANT_KEY);
    }
    let all = info.volumes.iter_mut().filter_map(|it| it.source.as_mut()?.docker_volume.as_mut());
    for named in all.filter(|it| it.driver() == DRIVER) {
        named.driver_options.take_if(|options| {
            options.parameter.pop_if(|it| it.key() == GRANT).is_some()
                && options.parameter.is_empty()
        });
    }
}

impl Reference {
    /// Reads and checks the reference in a Mesos volume. `None` if it is another kind of volume.
    pub fn of(volume: &v1::Volume) -> Option<Result<Self, String>> {
        let source = volume.source.as_ref()?;
        let has_only_drivers = (volume.host_path.is_none() && volume.image.is_none())
            && (source.host_path.is_none() && source.sandbox_path.is_none())
            && source.secret.is_none();
        if let Some(csi) = csi_volume(volume) {
            return Some(match has_only_drivers && source.docker_volume.is_none() {
                true => Self::of_csi(csi),
                false => Err("a CSI volume can't have another source".to_owned()),
            });
        }
        let named = docker_volume(volume)?;
        let is_only_source = has_only_drivers
            && source.r#type() == Type::DockerVolume
            && source.csi_volume.is_none();
        if !is_only_source {
            return Some(Err(format!("volume '{:.140}': it has another source", named.name())));
        }
        let options = named.driver_options.iter().flat_map(|it| &it.parameter);
        Some(Self::parse(named.name(), options.map(|it| (it.key(), it.value()))))
    }

    /// Reads and checks a name with the options `driver`, `size`, `shared`, `nocopy` and `opt.KEY`.
    ///
    /// # Errors
    /// The volume and what is wrong with it.
    pub fn parse<'a>(
        name: &str,
        options: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, String> {
        check_name(name).map_err(|why| format!("volume: {why}"))?;
        let mut reference = Self { name: name.to_owned(), ..Self::default() };
        let read = options.into_iter().try_for_each(|(key, value)| reference.set(key, value));
        read.and_then(|()| reference.spec.storage().map(drop))
            .map_err(|why| format!("volume '{name}': {why}"))?;
        Ok(reference)
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let flag = || value.parse().map_err(|_| format!("{key}: it must be true or false"));
        match (key, key.strip_prefix(OPTION_PREFIX)) {
            (_, Some(option)) => drop(self.spec.options.insert(option.into(), value.into())),
            ("driver", _) => value.clone_into(&mut self.spec.driver),
            ("size", _) => {
                let size = value.parse().map_err(|_| "size: it must be a number of MiB")?;
                self.spec.size = Some(size);
            }
            ("shared", _) => self.spec.shared = flag()?,
            ("nocopy", _) => self.nocopy = flag()?,
            (GRANT, _) => self.grant = Some(value.to_owned()),
            _ => {
                return Err(format!(
                    "the option '{key:.80}' is none of driver, size, shared, nocopy and opt.KEY"
                ));
            }
        }
        Ok(())
    }

    /// What [`Reference::parse`] reads, without defaults.
    pub fn options(&self) -> Vec<(String, String)> {
        let Volume { driver, options, size, shared, .. } = &self.spec;
        let own = [
            ("driver", (driver != LOCAL).then(|| driver.clone())),
            ("size", size.map(|it| it.to_string())),
            ("shared", shared.then(|| true.to_string())),
            ("nocopy", self.nocopy.then(|| true.to_string())),
            (GRANT, self.grant.clone()),
        ];
        let own = own.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        let of_driver = options.iter().map(|it| (format!("{OPTION_PREFIX}{}", it.0), it.1.clone()));
        own.chain(of_driver).collect()
    }

    /// The source of a Mesos volume.
    pub fn to_source(&self) -> v1::volume::Source {
        let parameter = |(key, value)| v1::Parameter { key: Some(key), value: Some(value) };
        let parameter = Vec::from_iter(self.options().into_iter().map(parameter));
        v1::volume::Source {
            r#type: Some(Type::DockerVolume as i32),
            docker_volume: Some(DockerVolume {
                driver: Some(DRIVER.to_owned()),
                name: Some(self.name.clone()),
                driver_options: (!parameter.is_empty()).then_some(v1::Parameters { parameter }),
            }),
            ..v1::volume::Source::default()
        }
    }

    /// The Mesos volume that mounts it.
    pub fn to_volume(&self, container_path: &str, read_only: bool) -> v1::Volume {
        let mode = if read_only { v1::volume::Mode::Ro } else { v1::volume::Mode::Rw };
        v1::Volume {
            mode: Some(mode as i32),
            container_path: Some(container_path.to_owned()),
            source: Some(self.to_source()),
            ..v1::Volume::default()
        }
    }

    /// Those of a task and of its executor.
    pub fn of_task(task: &v1::TaskInfo) -> impl Iterator<Item = Result<Self, String>> {
        let of_executor = task.executor.iter().flat_map(|it| &it.container);
        task.container.iter().chain(of_executor).flat_map(|it| &it.volumes).filter_map(Self::of)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_survives_a_mesos_volume() {
        let all = [("driver", "rclone"), ("size", "5"), ("nocopy", "true"), ("opt.remote", "a:b")];
        for options in [&all[..], &[]] {
            let reference = Reference::parse("db", options.iter().copied()).unwrap();
            assert_eq!(reference.options().len(), options.len());
            assert_eq!(Reference::of(&reference.to_volume("/data", true)), Some(Ok(reference)));
        }
    }

    #[test]
    fn the_masters_grant_wins_and_can_be_taken_off() {
        for options in [&[("grant", "forged")][..], &[]] {
            let reference = Reference::parse("db", options.iter().copied()).unwrap();
            let volumes = vec![reference.to_volume("/data", false)];
            let written = v1::ContainerInfo { volumes, ..v1::ContainerInfo::default() };
            let mut info = written.clone();
            add_grants(&mut info, |it| format!("for {}", it.name));
            assert_eq!(Reference::of(&info.volumes[0]).unwrap().unwrap().grant.unwrap(), "for db");
            remove_grants(&mut info);
            assert_eq!(info, written);
        }
    }

    #[test]
    fn an_invalid_reference_names_its_fault() {
        for (name, option, part) in [
            ("../db", ("nocopy", "true"), "no valid name"),
            ("db", ("nocopy", "yes"), "true or false"),
            ("db", ("driver", "../x"), "driver:"),
            ("db", ("type", "nfs"), "opt.KEY"),
            ("db", ("shared", "true"), "one agent"),
        ] {
            let refusal = Reference::parse(name, [option]).unwrap_err();
            assert!(refusal.contains(part), "{refusal}");
        }
        let volume = Reference::parse("db", []).unwrap().to_volume("/data", false);
        let with_path = v1::Volume { host_path: Some("/etc".into()), ..volume };
        assert!(Reference::of(&with_path).unwrap().unwrap_err().contains("another source"));
    }
}
