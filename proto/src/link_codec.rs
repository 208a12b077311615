//! How messages between our own processes are encoded: as tonic's codec does it, with less memory
//! set aside.
//!
//! tonic reserves 8 KiB for each direction of a stream. That suits calls; an agent's link lives as
//! long as the agent, mostly idle, and a master has ten thousand of them.
//!
//! An empty item of a list takes two bytes on the wire and up to a hundred in memory. So the fields
//! of clients' requests are counted before they are decoded.

use std::any::TypeId;
use std::marker::PhantomData;

use bytes::Buf;
use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

use crate::bulk::next_field;
use crate::{services, state, trust};

/// The fields of a client's request, where each item of a list counts as one.
const FIELDS_MAX: usize = 16_384;

/// What is set aside for each direction of a stream; longer messages make it grow for a while.
const BUFFER_BYTES: usize = 1 << 10;
/// So much is gathered before it is handed on. Both sides keep a buffer of what was the most, so a
/// burst leaves little behind; what is handed on is written together all the same.
const GATHERED_BYTES_MAX: usize = 2 << 10;

/// Encodes `T` and decodes `U`.
#[derive(Debug, Clone)]
pub struct LinkCodec<T, U>(PhantomData<fn(T) -> U>);

impl<T, U> Default for LinkCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for LinkCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = CountingDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<T, U>::raw_encoder(BufferSettings::new(BUFFER_BYTES, GATHERED_BYTES_MAX))
    }

    fn decoder(&mut self) -> Self::Decoder {
        let settings = BufferSettings::new(BUFFER_BYTES, GATHERED_BYTES_MAX);
        CountingDecoder(ProstCodec::<T, U>::raw_decoder(settings))
    }
}

/// Refuses a client's request that has too many fields.
#[derive(Debug, Clone)]
pub struct CountingDecoder<U>(ProstDecoder<U>);

impl<U: Message + Default + 'static> Decoder for CountingDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        if parts_with_lists::<U>().is_some_and(|parts| fields(message.chunk(), parts) > FIELDS_MAX)
        {
            let text = format!("the request has more than {FIELDS_MAX} fields");
            return Err(Status::invalid_argument(text));
        }
        self.0.decode(message)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.0.buffer_settings()
    }
}

/// If `U` is a client's request with lists: the numbers of its fields whose messages have some.
fn parts_with_lists<U: 'static>() -> Option<&'static [u32]> {
    let requests: [(TypeId, &'static [u32]); 4] = [
        (TypeId::of::<state::CommitRequest>(), &[]),
        (TypeId::of::<services::WatchRequest>(), &[1, 3]),
        (TypeId::of::<trust::EnrolRequest>(), &[1, 4]),
        (TypeId::of::<trust::RenewRequest>(), &[1]),
    ];
    requests.into_iter().find(|(id, _)| *id == TypeId::of::<U>()).map(|(_, parts)| parts)
}

/// Counts the fields of a message and of its `parts`, until there are too many.
fn fields(mut message: &[u8], parts: &[u32]) -> usize {
    let mut count = 0;
    while count <= FIELDS_MAX
        && let Some((number, content)) = next_field(&mut message)
    {
        let part = content.filter(|_| parts.contains(&number));
        count += 1 + part.map_or(0, |part| fields(part, &[]));
    }
    count
}
