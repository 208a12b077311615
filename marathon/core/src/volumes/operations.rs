//! Builds the offer operations on reservations and volumes.

use meros_proto::resources::ReservationFormat::Refined;
use meros_proto::resources::{Resource, Resources, Scalar};
use meros_proto::v1;
use meros_proto::v1::offer::Operation;
use meros_proto::v1::offer::operation::{self, Type};

fn of(kind: Type) -> Operation {
    Operation { r#type: Some(kind.into()), ..Operation::default() }
}

pub(super) fn reserve(reserved: &Resources) -> Operation {
    Operation {
        reserve: Some(operation::Reserve {
            resources: reserved.to_protos(Refined),
            ..Default::default()
        }),
        ..of(Type::Reserve)
    }
}

pub(super) fn unreserve(reserved: &Resources) -> Operation {
    Operation {
        unreserve: Some(operation::Unreserve { resources: reserved.to_protos(Refined) }),
        ..of(Type::Unreserve)
    }
}

pub(super) fn create(volumes: &Resources) -> Operation {
    Operation {
        create: Some(operation::Create { volumes: volumes.to_protos(Refined) }),
        ..of(Type::Create)
    }
}

pub(super) fn destroy(volumes: &Resources) -> Operation {
    Operation {
        destroy: Some(operation::Destroy { volumes: volumes.to_protos(Refined) }),
        ..of(Type::Destroy)
    }
}

pub(super) fn grow(volume: &Resource, addition: &Resource) -> Operation {
    Operation {
        grow_volume: Some(operation::GrowVolume {
            volume: volume.to_proto(Refined),
            addition: addition.to_proto(Refined),
        }),
        ..of(Type::GrowVolume)
    }
}

pub(super) fn shrink(volume: &Resource, less: Scalar) -> Operation {
    Operation {
        shrink_volume: Some(operation::ShrinkVolume {
            volume: volume.to_proto(Refined),
            subtract: Some(v1::value::Scalar { value: Some(less.as_f64()) }),
        }),
        ..of(Type::ShrinkVolume)
    }
}
