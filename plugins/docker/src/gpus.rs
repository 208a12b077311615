//! Which container has which GPUs. Docker gives the same ones to all containers that only name a number.

use std::collections::BTreeMap;
use std::sync::Mutex;

use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_runtime::sync::lock;

/// The GPUs that containers have, by number.
#[derive(Debug, Default)]
pub(crate) struct Gpus(Mutex<BTreeMap<u32, ContainerId>>);

impl Gpus {
    /// Gives a container as many as its resources have, of those of the host.
    ///
    /// # Errors
    /// There aren't so many left.
    pub(crate) fn take(
        &self,
        container: &ContainerId,
        resources: &[v1::Resource],
    ) -> Result<Vec<u32>, String> {
        let gpus = resources.iter().filter(|resource| resource.name() == "gpus");
        let amount: f64 =
            gpus.filter_map(|resource| resource.scalar.as_ref()).map(|it| it.value()).sum();
        if amount <= 0.0 {
            return Ok(Vec::new());
        }
        if amount.fract() != 0.0 {
            return Err("The 'gpus' resource must be an unsigned integer".to_owned());
        }
        self.take_of(container, amount as usize, &of_host())
    }

    fn take_of(
        &self,
        container: &ContainerId,
        count: usize,
        all: &[u32],
    ) -> Result<Vec<u32>, String> {
        let mut taken = lock(&self.0);
        let free: Vec<u32> =
            all.iter().copied().filter(|gpu| !taken.contains_key(gpu)).take(count).collect();
        if free.len() < count {
            return Err(format!(
                "The container needs {count} GPUs and the host has {} left",
                free.len()
            ));
        }
        taken.extend(free.iter().map(|gpu| (*gpu, container.clone())));
        Ok(free)
    }

    /// Notes what a recovered container has.
    pub(crate) fn restore(&self, container: &ContainerId, gpus: &[u32]) {
        let mut taken = lock(&self.0);
        taken.extend(gpus.iter().map(|gpu| (*gpu, container.clone())));
    }

    pub(crate) fn release(&self, container: &ContainerId) {
        lock(&self.0).retain(|_, owner| owner != container);
    }
}

/// The numbers in `/dev/nvidia0` and so on.
fn of_host() -> Vec<u32> {
    let devices = std::fs::read_dir("/dev").into_iter().flatten().flatten();
    let number =
        |entry: std::fs::DirEntry| entry.file_name().to_str()?.strip_prefix("nvidia")?.parse().ok();
    let mut gpus: Vec<u32> = devices.filter_map(number).collect();
    gpus.sort_unstable();
    gpus
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_gpu_has_two_containers() {
        let gpus = Gpus::default();
        let [a, b, c] = ["a", "b", "c"].map(|id| ContainerId::parse(id).expect("an id"));
        gpus.restore(&a, &[1]);
        assert_eq!(gpus.take_of(&b, 2, &[0, 1, 2]), Ok(vec![0, 2]));
        let reason = "The container needs 1 GPUs and the host has 0 left".to_owned();
        assert_eq!(gpus.take_of(&c, 1, &[0, 1, 2]), Err(reason));
        gpus.release(&a);
        assert_eq!(gpus.take_of(&c, 1, &[0, 1, 2]), Ok(vec![1]));
    }
}
