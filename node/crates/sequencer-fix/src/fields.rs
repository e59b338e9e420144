//! Cuts a message into its fields.

use crate::values::read_count;
use crate::{Dictionary, Fault, Reason, SOH, Timestamp, tag};

/// How many fields in front of a data field its length may stand.
const LENGTH_DISTANCE_MAX: usize = 4;

/// A tag, and the place of its value in the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    /// The tag.
    pub tag: u32,
    start: u32,
    end: u32,
}

/// A message with its fields in order.
#[derive(Clone, Debug)]
pub struct Message {
    bytes: Vec<u8>,
    fields: Vec<Field>,
    /// The first field that could not be read, and the number of good ones in front of it.
    damage: Option<(Fault, usize)>,
    /// Whether a value contains a separator.
    has_binary: bool,
}

impl Message {
    /// Reads all fields. It continues behind a damaged one, because a Reject needs the message's number.
    ///
    /// The dictionary names the data fields, whose values may contain any byte.
    pub fn read(bytes: Vec<u8>, dictionary: &Dictionary) -> Self {
        let mut message = Self {
            fields: Vec::with_capacity(bytes.len().min(512) / 6),
            bytes,
            damage: None,
            has_binary: false,
        };
        let mut at = 0;
        while at < message.bytes.len() {
            at = message.read_field(at, dictionary) + 1;
        }
        message
    }

    /// Returns the offset of the field's end.
    fn read_field(&mut self, at: usize, dictionary: &Dictionary) -> usize {
        let rest = &self.bytes[at..];
        let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let end = at + digits + until_separator(&rest[digits..]);
        let tag = read_count(&rest[..digits]).and_then(|tag| u32::try_from(tag).ok());
        let Some(tag @ 1..) = tag.filter(|_| rest.get(digits) == Some(&b'=')) else {
            self.damage.get_or_insert((Reason::InvalidTag.at(0), self.fields.len()));
            return end;
        };
        let start = at + digits + 1;
        let value_end = match dictionary.field(tag).and_then(|field| field.length_tag) {
            None => end,
            Some(length_tag) => self.data_end(start, length_tag).unwrap_or_else(|fault| {
                self.damage.get_or_insert((fault, self.fields.len()));
                end
            }),
        };
        self.has_binary |= value_end != end;
        self.fields.push(Field { tag, start: start as u32, end: value_end as u32 });
        value_end
    }

    fn data_end(&self, start: usize, length_tag: u32) -> Result<usize, Fault> {
        let mut recent = self.fields.iter().rev().take(LENGTH_DISTANCE_MAX);
        let field = recent.find(|field| field.tag == length_tag).ok_or(Reason::MissingTag.at(length_tag))?;
        let length = read_count(self.value(*field)).ok_or(Reason::WrongFormat.at(length_tag))?;
        let end = start.saturating_add(length as usize);
        // The last SOH belongs to the checksum.
        let is_end = end < self.bytes.len() - 1 && self.bytes[end] == SOH;
        is_end.then_some(end).ok_or(Reason::WrongValue.at(length_tag))
    }

    pub(crate) fn fields(&self) -> Result<&[Field], Fault> {
        self.damage.map_or(Ok(&self.fields), |(fault, _)| Err(fault))
    }

    /// Returns the size in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the value of one of this message's fields.
    pub fn value(&self, field: Field) -> &[u8] {
        &self.bytes[field.start as usize..field.end as usize]
    }

    /// Returns the value of the first field with a tag, unless it is empty.
    pub fn get(&self, tag: u32) -> Option<&[u8]> {
        let field = self.fields.iter().find(|field| field.tag == tag)?;
        Some(self.value(*field)).filter(|value| !value.is_empty())
    }

    /// Returns MsgType.
    pub fn code(&self) -> &[u8] {
        self.get(tag::MSG_TYPE).unwrap_or_default()
    }

    pub(crate) fn count(&self, tag: u32) -> Option<u64> {
        read_count(self.get(tag)?)
    }

    pub(crate) fn is_set(&self, tag: u32) -> bool {
        self.get(tag) == Some(b"Y")
    }

    pub(crate) fn time_ns(&self, tag: u32) -> Option<i64> {
        Timestamp::read(self.get(tag)?).map(Timestamp::unix_ns)
    }

    /// Returns the text that may enter the log.
    ///
    /// Invariant: it contains no password. The values of secret fields are replaced, and the text ends in front of a
    /// damaged field. A Logon may carry secrets in custom tags, so only its known fields keep their values. A data
    /// field may contain a secret one, because it carries another message or its length is too large.
    pub fn without_secrets(&self) -> Vec<u8> {
        const OF_LOGON: [u32; 6] = [
            tag::ENCRYPT_METHOD,
            tag::HEART_BT_INT,
            tag::RESET_SEQ_NUM_FLAG,
            tag::NEXT_EXPECTED_MSG_SEQ_NUM,
            tag::DEFAULT_APPL_VER_ID,
            tag::USERNAME,
        ];
        let is_logon = self.code() == b"A";
        let is_secret = |tag: &u32| match is_logon {
            // The checksum would tell a little about the password.
            true => *tag == tag::CHECK_SUM || !(OF_LOGON.contains(tag) || tag::ENVELOPE.contains(tag)),
            false => tag::SECRETS.contains(tag),
        };
        let good = &self.fields[..self.damage.map_or(self.fields.len(), |(_, good)| good)];
        let (mut text, mut copied) = (Vec::with_capacity(self.bytes.len()), 0);
        let contains_secret = |field: &Field| self.has_binary && has_secret_field(self.value(*field));
        for field in good.iter().filter(|field| is_secret(&field.tag) || contains_secret(field)) {
            text.extend_from_slice(&self.bytes[copied..field.start as usize]);
            text.extend_from_slice(b"***");
            copied = field.end as usize;
        }
        let end = good.last().map_or(0, |field| self.bytes.len().min(field.end as usize + 1));
        text.extend_from_slice(&self.bytes[copied..end]);
        text
    }
}

fn has_secret_field(data: &[u8]) -> bool {
    let tags =
        data.split(|byte| *byte == SOH).skip(1).filter_map(|field| field.split(|byte| *byte == b'=').next());
    tags.filter_map(read_count).any(|found| tag::SECRETS.map(u64::from).contains(&found))
}

/// Returns the number of bytes in front of the first SOH; all of them if there is none. It reads eight at a time.
fn until_separator(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let mut rest = bytes;
    while let Some((word, behind)) = rest.split_first_chunk() {
        // Each SOH becomes 0. The subtraction sets the high bit of the first such byte, and of none in front of it.
        let word = u64::from_le_bytes(*word) ^ (ONES * u64::from(SOH));
        if let found @ 1.. = word.wrapping_sub(ONES) & !word & (ONES << 7) {
            return bytes.len() - rest.len() + found.trailing_zeros() as usize / 8;
        }
        rest = behind;
    }
    bytes.len() - rest.len() + rest.iter().take_while(|byte| **byte != SOH).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_separator_is_found_at_each_place_among_all_other_bytes() {
        for (other, length) in
            (0..=255).filter(|byte| *byte != SOH).flat_map(|byte| (0..20).map(move |it| (byte, it)))
        {
            let value = vec![other; length];
            assert_eq!(until_separator(&value), length);
            assert_eq!(until_separator(&[&value[..], &[SOH, other, SOH], &value[..]].concat()), length);
        }
    }
}
