//! Parses operations on reservations and volumes, and their statuses.
//!
//! An invalid operation becomes an OPERATION_ERROR; others of the same ACCEPT are still applied.

use bytes::Bytes;
use meros_proto::ids::{IdError, OperationId};
use meros_proto::resources::{ReservationFormat, Resource, ResourceError, Resources};
use meros_proto::v1;
use meros_proto::v1::offer::operation::Type;
use meros_proto::v1::volume::Mode;
use meros_proto::wire::{self, Encoding};

use crate::input::{Operation, ResourceChange};
use crate::model::{OperationStatus, Uuid};

impl Operation {
    pub fn reserve(id: Option<OperationId>, reserve: &v1::offer::operation::Reserve) -> Self {
        let source = checked(&reserve.source, reserved_anew);
        let (source, resources) = match (source, checked(&reserve.resources, reservable)) {
            (Ok(source), resources) => (source, resources),
            (Err(error), _) => (Resources::new(), Err(format!("'source': {error}"))),
        };
        let change = ResourceChange::new(id, resources, |resources| v1::offer::Operation {
            r#type: Some(Type::Reserve.into()),
            reserve: Some(v1::offer::operation::Reserve { resources, source: Vec::new() }),
            ..Default::default()
        });
        Self::Reserve(ResourceChange { source, ..change })
    }

    pub fn unreserve(id: Option<OperationId>, resources: &[v1::Resource]) -> Self {
        let resources = checked(resources, unreservable);
        Self::Unreserve(ResourceChange::new(id, resources, |resources| v1::offer::Operation {
            r#type: Some(Type::Unreserve.into()),
            unreserve: Some(v1::offer::operation::Unreserve { resources }),
            ..Default::default()
        }))
    }

    pub fn create(id: Option<OperationId>, volumes: &[v1::Resource]) -> Self {
        let volumes = checked(volumes, creatable);
        Self::Create(ResourceChange::new(id, volumes, |volumes| v1::offer::Operation {
            r#type: Some(Type::Create.into()),
            create: Some(v1::offer::operation::Create { volumes }),
            ..Default::default()
        }))
    }

    pub fn destroy(id: Option<OperationId>, volumes: &[v1::Resource]) -> Self {
        let volumes = checked(volumes, destructible);
        Self::Destroy(ResourceChange::new(id, volumes, |volumes| v1::offer::Operation {
            r#type: Some(Type::Destroy.into()),
            destroy: Some(v1::offer::operation::Destroy { volumes }),
            ..Default::default()
        }))
    }
}

impl ResourceChange {
    /// `message` creates the operation from its resources, in the current reservation format.
    fn new(
        id: Option<OperationId>,
        resources: Result<Resources, String>,
        message: impl FnOnce(Vec<v1::Resource>) -> v1::offer::Operation,
    ) -> Self {
        let raw = match &resources {
            Ok(resources) => {
                raw(id.as_ref(), || message(resources.to_protos(ReservationFormat::Refined)))
            }
            Err(_) => Bytes::new(),
        };
        Self { id, resources, source: Resources::new(), raw }
    }
}

/// Encodes the operation for later display. Operations without an id aren't stored.
pub(super) fn raw(
    id: Option<&OperationId>,
    message: impl FnOnce() -> v1::offer::Operation,
) -> Bytes {
    id.map_or_else(Bytes::new, |id| {
        let operation = v1::offer::Operation { id: Some(id.into()), ..message() };
        wire::encode(Encoding::Protobuf, &operation).into()
    })
}

/// Parses resources in either reservation format, and validates each with `check`.
fn checked(
    messages: &[v1::Resource],
    check: impl Fn(&Resource) -> Result<(), &'static str>,
) -> Result<Resources, String> {
    let resources = Resources::from_protos(messages);
    let resources = resources.map_err(|error| format!("Invalid resources: {error}"))?;
    for resource in &resources {
        check(resource).map_err(|why| format!("Resource '{resource}' {why}"))?;
    }
    Ok(resources)
}

fn reservable(resource: &Resource) -> Result<(), &'static str> {
    match () {
        () if !resource.is_dynamically_reserved() => Err("is not dynamically reserved"),
        () if resource.is_persistent_volume() => {
            Err("is a persistent volume, which must be reserved already")
        }
        () if resource.is_revocable() => Err("is revocable, and cannot be reserved"),
        () => Ok(()),
    }
}

fn reserved_anew(resource: &Resource) -> Result<(), &'static str> {
    match resource.is_persistent_volume() {
        true => Err("is a persistent volume, which must be destroyed before it is reserved anew"),
        false => Ok(()),
    }
}

fn unreservable(resource: &Resource) -> Result<(), &'static str> {
    match () {
        () if !resource.is_dynamically_reserved() => Err("is not dynamically reserved"),
        () if resource.is_persistent_volume() => {
            Err("is a persistent volume, which must be destroyed before it is unreserved")
        }
        () => Ok(()),
    }
}

fn creatable(resource: &Resource) -> Result<(), &'static str> {
    let disk = resource.disk().filter(|disk| disk.persistence.is_some());
    let Some(disk) = disk else { return Err("does not have 'disk.persistence' set") };
    let Some(volume) = &disk.volume else { return Err("does not have 'disk.volume' set") };
    match () {
        () if resource.is_unreserved() => {
            Err("is not reserved: persistent volumes are made of reserved disk")
        }
        () if resource.is_revocable() => Err("is revocable, and cannot be a persistent volume"),
        () if volume.mode() != Mode::Rw => Err("has a volume whose mode is not RW"),
        () if volume.host_path.is_some() => Err("has a volume with 'host_path' set"),
        () if volume.container_path().is_empty() => Err("has a volume without a 'container_path'"),
        () => Ok(()),
    }
}

fn destructible(resource: &Resource) -> Result<(), &'static str> {
    match resource.is_persistent_volume() {
        true => Ok(()),
        false => Err("is not a persistent volume"),
    }
}

/// Why an operation's status is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OperationStatusError {
    #[error(transparent)]
    Id(#[from] IdError),
    #[error("the state is missing or unknown")]
    State,
    #[error("the uuid has {0} bytes, not 16")]
    Uuid(usize),
    #[error("invalid resources: {0}")]
    Resources(#[from] ResourceError),
}

impl OperationStatus {
    /// Parses an operation's status from an agent.
    ///
    /// # Errors
    /// [`OperationStatusError`], if it is invalid.
    pub fn from_proto(status: &v1::OperationStatus) -> Result<Self, OperationStatusError> {
        let state = status.state.and_then(|number| v1::OperationState::try_from(number).ok());
        let uuid = match status.uuid.as_ref().map(|uuid| uuid.value()) {
            None | Some([]) => None,
            Some(bytes) => {
                let uuid = Uuid::from_bytes(bytes);
                Some(uuid.ok_or(OperationStatusError::Uuid(bytes.len()))?)
            }
        };
        Ok(Self {
            operation: OperationId::from_proto(status.operation_id.as_ref())?,
            state: state.ok_or(OperationStatusError::State)?,
            message: status.message().to_owned(),
            converted: Resources::from_protos(&status.converted_resources)?,
            agent: None,
            uuid,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::resource::disk_info::Persistence;
    use v1::resource::reservation_info::Type as Kind;
    use v1::resource::{DiskInfo, ReservationInfo, RevocableInfo};

    fn disk() -> v1::Resource {
        v1::Resource {
            name: Some("disk".to_owned()),
            r#type: Some(v1::value::Type::Scalar.into()),
            scalar: Some(v1::value::Scalar { value: Some(64.0) }),
            ..Default::default()
        }
    }

    fn reserved(kind: Kind) -> v1::Resource {
        let info = ReservationInfo {
            r#type: Some(kind.into()),
            role: Some("web".to_owned()),
            ..Default::default()
        };
        v1::Resource { reservations: vec![info], ..disk() }
    }

    fn volume(change: impl FnOnce(&mut v1::Resource, &mut v1::Volume)) -> v1::Resource {
        let mut volume = v1::Volume {
            container_path: Some("data".to_owned()),
            mode: Some(Mode::Rw.into()),
            ..Default::default()
        };
        let mut resource = reserved(Kind::Static);
        change(&mut resource, &mut volume);
        let persistence = Persistence { id: Some("v".to_owned()), principal: None };
        let persistence = Some(persistence);
        resource.disk = Some(DiskInfo { persistence, volume: Some(volume), source: None });
        resource
    }

    fn said(operation: Operation) -> Result<Resources, String> {
        match operation {
            Operation::Reserve(change)
            | Operation::Unreserve(change)
            | Operation::Create(change)
            | Operation::Destroy(change) => change.resources,
            other => panic!("one of the four, not {other:?}"),
        }
    }

    #[test]
    fn both_reservation_formats_are_read_and_a_mix_is_refused() {
        let legacy = |role: &str| v1::Resource {
            role: Some(role.to_owned()),
            reservation: Some(ReservationInfo::default()),
            ..disk()
        };
        let reserve = |resource: v1::Resource| {
            let reserve =
                v1::offer::operation::Reserve { resources: vec![resource], source: vec![] };
            said(Operation::reserve(None, &reserve))
        };
        let expected = reserve(reserved(Kind::Dynamic)).expect("it is valid");
        assert_eq!(reserve(legacy("web")), Ok(expected));
        let mixed = v1::Resource { role: Some("db".to_owned()), ..reserved(Kind::Dynamic) };
        for (resource, fault) in [
            (mixed, "must not be set together"),
            (legacy("*"), "'*' cannot be reserved"),
            (disk(), "is not dynamically reserved"),
            (reserved(Kind::Static), "is not dynamically reserved"),
            (
                v1::Resource {
                    revocable: Some(RevocableInfo::default()),
                    ..reserved(Kind::Dynamic)
                },
                "is revocable",
            ),
        ] {
            let error = reserve(resource).expect_err(fault);
            assert!(error.contains(fault), "{error} should say {fault}");
        }
    }

    #[test]
    fn a_volume_is_made_of_reserved_disk_and_writable() {
        let create = |volume| said(Operation::create(None, &[volume]));
        assert!(create(volume(|_, _| {})).is_ok());
        for (volume, fault) in [
            (reserved(Kind::Static), "'disk.persistence'"),
            (volume(|resource, _| resource.reservations.clear()), "is not reserved"),
            (volume(|_, volume| volume.mode = Some(Mode::Ro.into())), "not RW"),
            (volume(|_, volume| volume.host_path = Some("/".to_owned())), "'host_path'"),
            (volume(|_, volume| volume.container_path = None), "'container_path'"),
        ] {
            let error = create(volume).expect_err(fault);
            assert!(error.contains(fault), "{error} should say {fault}");
        }
        let plain = said(Operation::destroy(None, &[reserved(Kind::Dynamic)]));
        assert!(plain.expect_err("no volume").contains("is not a persistent volume"));
        let dynamic = volume(|resource, _| *resource = reserved(Kind::Dynamic));
        let kept = said(Operation::unreserve(None, &[dynamic]));
        assert!(kept.expect_err("data is on it").contains("must be destroyed before"));
    }
}
