//! Fields of the records that make up the catalogue of messages. `docs/internals/catalogue.md` explains them.

use crate::body::definitions::{body, choice};
use crate::body::layout::{
    BodyError, Field, FieldLayout, Given, Layout, Shape, Source, Text, Value, ValueError,
};
use crate::{FrameKind, Position};

choice! {
    /// Kind of a program that declares its messages.
    PartKind {
        /// The source id of the frame is that of the service.
        Service = 0 "service",
        /// The source id is the reader's role group.
        Reader = 1 "reader",
        /// The source id is the gateway's role group.
        Gateway = 2 "gateway",
    }
}

body! {
    /// Messages that the active code of a service, reader or gateway reads and writes.
    Declared<'a> {
        /// Digest of the declaration. A record with the digest that the ledger has adds to its entries; any other replaces them.
        digest: u64,
        /// Epoch of the service, or of the role, in which the sender is active.
        epoch: u32,
        /// Kind of the sender.
        part: PartKind [1 reserved],
        /// Name of the sender.
        name: Text<'a>,
        /// For each message: schema id u16, version u16, uses u8, length u32, and so many printable ASCII characters that describe its fields.
        entries: &'a [u8],
    }
}

body! {
    /// A build of a service, reader or gateway that answers from this record on.
    Build<'a> {
        /// Digest of its code and packages.
        build: u64,
        /// Position from which the build has computed the log itself.
        checked_from: Position,
        /// Number of outputs in the log that it has reproduced before it sent any.
        compared: u64,
        /// Position of the catalogue with which it has compared its messages; 0 if the record holds for any.
        catalogue_at: Position,
        /// Digest of its declaration.
        digest: u64,
        /// Epoch of the service, or of the role, in which the sender is active.
        epoch: u32,
        /// Kind of the sender.
        part: PartKind [1 reserved],
        /// Name of the sender.
        name: Text<'a>,
        /// In a request, the entries of its declaration, if it has one. The leader appends them in front of this record, as `declared`.
        entries: &'a [u8],
    }
}

body! {
    /// A service, reader or gateway; its id is in the header.
    Undeclared {
        /// Its kind.
        part: PartKind,
    }
}

body! {
    /// A schema.
    SchemaReleased {
        /// Its id.
        schema: u16 [not zero: "schema id"],
    }
}

/// One message in a declaration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeclaredEntry<'a> {
    /// Id of the schema.
    pub schema: u16,
    /// Version of the schema.
    pub version: u16,
    /// Bits that say what the program does with the message. Nodes know only those defined here.
    pub uses: u8,
    /// Description of the fields, which nodes only compare.
    pub form: &'a [u8],
}

impl<'a> DeclaredEntry<'a> {
    /// Size of an entry without its description.
    pub const HEAD_BYTES: usize = 9;
    /// The program handles the message.
    pub const HANDLES: u8 = 1;
    /// The program emits the message.
    pub const WRITES: u8 = 4;
    /// The service registers the schema for clients.
    pub const FROM_CLIENTS: u8 = 16;
    /// Only earlier code has declared the entry. The ledger sets this bit; a record must not.
    pub const PAST: u8 = 128;

    /// Decodes the entries of a declaration; `None` if the last one is cut off.
    #[must_use]
    pub fn read_all(mut bytes: &'a [u8]) -> Option<Vec<Self>> {
        let mut entries = Vec::new();
        while !bytes.is_empty() {
            let (&[s0, s1, v0, v1, uses, l0, l1, l2, l3], rest) = bytes.split_first_chunk()?;
            let (form, rest) = rest.split_at_checked(u32::from_le_bytes([l0, l1, l2, l3]) as usize)?;
            let (schema, version) = (u16::from_le_bytes([s0, s1]), u16::from_le_bytes([v0, v1]));
            entries.push(Self { schema, version, uses, form });
            bytes = rest;
        }
        Some(entries)
    }

    /// Encodes entries for a declaration.
    pub fn encode_all(entries: impl IntoIterator<Item = Self>) -> Vec<u8> {
        let mut bytes = Vec::new();
        for entry in entries {
            bytes.extend_from_slice(&entry.schema.to_le_bytes());
            bytes.extend_from_slice(&entry.version.to_le_bytes());
            bytes.push(entry.uses);
            bytes.extend_from_slice(&(entry.form.len() as u32).to_le_bytes());
            bytes.extend_from_slice(entry.form);
        }
        bytes
    }
}
