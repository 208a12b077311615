//! The maps of files with holes, in GNU's old format and its three formats for PAX.

use std::io::{self, Read};

use super::header::{BLOCK_BYTES, Header, Records, decimal, invalid, length, number};

/// Where the data of an entry belongs in its file.
pub(super) struct Layout {
    pub(super) size: u64,
    /// Offsets and lengths, in order and without overlap.
    pub(super) pieces: Vec<(u64, u64)>,
}

impl Layout {
    /// Reads the blocks that follow a header of type `S`.
    pub(super) fn of_gnu(header: &Header, stream: &mut impl Read) -> io::Result<Self> {
        // Pairs of 12 bytes each, and a byte that announces another block.
        let (mut numbers, mut table) = (Vec::new(), header.0[386..483].to_vec());
        loop {
            for pair in table.as_chunks::<24>().0.iter().take_while(|pair| pair[0] != 0) {
                numbers.extend([number(&pair[..12])?, number(&pair[12..])?]);
            }
            if table.last() == Some(&0) {
                return Self::new(number(&header.0[483..495])?, &numbers);
            }
            table.resize(BLOCK_BYTES, 0);
            stream.read_exact(&mut table)?;
            table.truncate(21 * 24 + 1);
        }
    }

    /// `None`: the entry isn't sparse. Version 1.0 has its map at the start of `data`.
    pub(super) fn of_pax(records: &Records, data: &mut impl Read) -> io::Result<Option<Self>> {
        let record = |key: &str| records.get(&format!("GNU.sparse.{key}"));
        let Some(size) = record("size").or(record("realsize")) else { return Ok(None) };
        let is_of_piece = |key: &[u8]| key == b"GNU.sparse.offset" || key == b"GNU.sparse.numbytes";
        let numbers: io::Result<Vec<i64>> = match (record("major"), record("map")) {
            (Some(b"1"), _) => read_lines(data),
            (Some(b"0") | None, Some(map)) => map.split(|it| *it == b',').map(decimal).collect(),
            (Some(b"0") | None, None) => {
                records.iter().filter(|it| is_of_piece(it.0)).map(|it| decimal(it.1)).collect()
            }
            (Some(_), _) => Err(invalid("version of sparse files")),
        };
        Self::new(decimal(size)?, &numbers?).map(Some)
    }

    fn new(size: i64, numbers: &[i64]) -> io::Result<Self> {
        let (size, mut pieces, mut end) = (length(size)?, Vec::new(), 0);
        let (pairs, odd) = numbers.as_chunks();
        for [offset, count] in pairs {
            let (offset, count) = (length(*offset)?, length(*count)?);
            if offset < end || offset + count > size {
                return Err(invalid("map of holes"));
            }
            pieces.push((offset, count));
            end = offset + count;
        }
        if odd.is_empty() { Ok(Self { size, pieces }) } else { Err(invalid("map of holes")) }
    }
}

/// A count of pairs and then their numbers, one a line, padded to whole blocks.
fn read_lines(data: &mut impl Read) -> io::Result<Vec<i64>> {
    let (mut numbers, mut line, mut block) = (Vec::new(), Vec::new(), [0; BLOCK_BYTES]);
    loop {
        data.read_exact(&mut block)?;
        for byte in block {
            if byte != b'\n' {
                line.push(byte);
                continue;
            }
            numbers.push(decimal(&std::mem::take(&mut line))?);
            if numbers.len() as u64 > 2 * length(numbers[0])? {
                return Ok(numbers.split_off(1));
            }
        }
    }
}
