//! The fields and messages that a counterparty may send and receive.

use std::collections::{BTreeMap, HashMap};

use crate::values::compare;

/// Tags below this are looked up in an array.
const DENSE_TAGS: usize = 1 << 16;
/// The same in a layout, of which a dictionary has hundreds. Most fields of orders and reports lie below it.
const COMMON_TAGS: usize = 256;

/// The form of a field's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An integer.
    Int,
    /// An integer without a sign: a length, a sequence number, or the number of entries in a group.
    Count,
    /// A price, a quantity or another decimal number.
    Decimal,
    /// One character.
    Char,
    /// `Y` or `N`.
    Bool,
    /// Date and time in UTC.
    Timestamp,
    /// A date.
    Date,
    /// A time of day.
    Time,
    /// Words with spaces between them.
    Words,
    /// Any bytes, whose length another field states.
    Data,
    /// Any other text.
    Text,
}

/// The definition of a field.
#[derive(Clone, Debug)]
pub struct FieldType {
    /// The tag.
    pub tag: u32,
    /// The name.
    pub name: String,
    /// The form of its value.
    pub kind: Kind,
    /// The field that states the length of this data field.
    pub length_tag: Option<u32>,
    /// The data field whose length this one states.
    pub data_tag: Option<u32>,
    /// Its place in `Dictionary::fields`.
    pub index: usize,
    /// The allowed values, sorted; empty for any.
    pub(crate) values: Vec<Vec<u8>>,
}

/// The parts of a message, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)]
pub enum Section {
    Header,
    Body,
    Trailer,
}

/// A field of a message, or of a group's entry.
#[derive(Clone, Debug)]
pub struct Member {
    /// The tag.
    pub tag: u32,
    /// The part of the message. All members of a group are in `Body`.
    pub section: Section,
    /// For the counter of a repeating group, the fields of each entry. The first one begins the entry.
    pub group: Option<Box<Layout>>,
    pub(crate) is_required: bool,
}

/// The fields of a message or of a group's entry, in the order of the dictionary, with all components expanded.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    pub(crate) members: Vec<Member>,
    /// Place + 1 of the member with each common tag; 0 for none.
    common: Vec<u32>,
    /// Tag and place of each member, sorted.
    places: Vec<(u32, u32)>,
    /// Places of the required members.
    pub(crate) required: Vec<usize>,
}

impl Layout {
    /// Of several members with one tag, the first counts.
    pub(crate) fn new(mut members: Vec<Member>) -> Self {
        let mut places = BTreeMap::new();
        members.retain(|member| {
            let place = places.len() as u32;
            *places.entry(member.tag).or_insert(place) == place
        });
        let required = (0..members.len()).filter(|place| members[*place].is_required).collect();
        let mut common = Vec::new();
        for (tag, place) in places.range(..COMMON_TAGS as u32) {
            common.resize(*tag as usize, 0);
            common.push(place + 1);
        }
        Self { members, common, places: places.into_iter().collect(), required }
    }

    /// Returns the member with a tag, and its place.
    pub fn find(&self, tag: u32) -> Option<(usize, &Member)> {
        let place = match self.common.get(tag as usize) {
            Some(place) => place.checked_sub(1)?,
            None => self.places[self.places.binary_search_by_key(&tag, |(tag, _)| *tag).ok()?].1,
        } as usize;
        Some((place, &self.members[place]))
    }

    /// Returns the tag that begins each entry of a group.
    pub fn first_tag(&self) -> u32 {
        self.members.first().map_or(0, |member| member.tag)
    }
}

/// The definition of a message.
#[derive(Clone, Debug)]
pub struct MessageType {
    /// Its MsgType.
    pub code: String,
    /// The name.
    pub name: String,
    /// Header, body and trailer.
    pub layout: Layout,
}

/// See the module's description. `Dictionary::read` makes one from files in QuickFIX's format.
#[derive(Debug, Default)]
pub struct Dictionary {
    fields: Vec<FieldType>,
    /// Index + 1 of the field with each tag; 0 for none.
    dense: Vec<u32>,
    by_name: HashMap<String, usize>,
    /// Sorted by code.
    messages: Vec<MessageType>,
    message_by_name: HashMap<String, usize>,
}

impl Dictionary {
    /// `names` has the tag of each name; several names may have one tag.
    pub(crate) fn new(
        fields: BTreeMap<u32, FieldType>,
        names: &BTreeMap<&str, u32>,
        messages: BTreeMap<&str, MessageType>,
    ) -> Self {
        let mut new = Self { messages: messages.into_values().collect(), ..Self::default() };
        for (index, field) in fields.into_values().enumerate() {
            if (field.tag as usize) < DENSE_TAGS {
                new.dense.resize(field.tag as usize, 0);
                new.dense.push(index as u32 + 1);
            }
            new.fields.push(FieldType { index, ..field });
        }
        new.by_name = names
            .iter()
            .filter_map(|(name, tag)| Some(((*name).to_owned(), new.field(*tag)?.index)))
            .collect();
        new.message_by_name = new.messages.iter().map(|message| message.name.clone()).zip(0..).collect();
        new
    }

    /// Returns all fields, sorted by tag.
    pub fn fields(&self) -> &[FieldType] {
        &self.fields
    }

    /// Returns the field with a tag.
    pub fn field(&self, tag: u32) -> Option<&FieldType> {
        let index = match self.dense.get(tag as usize) {
            Some(index) => index.checked_sub(1)? as usize,
            None => self.fields.binary_search_by_key(&tag, |field| field.tag).ok()?,
        };
        Some(&self.fields[index])
    }

    /// Returns the field with a name.
    pub fn field_named(&self, name: &str) -> Option<&FieldType> {
        self.by_name.get(name).map(|index| &self.fields[*index])
    }

    /// Returns the message with a MsgType.
    pub fn message(&self, code: &[u8]) -> Option<&MessageType> {
        let index = self.messages.binary_search_by(|message| compare(message.code.as_bytes(), code)).ok()?;
        Some(&self.messages[index])
    }

    /// Returns the message with a name, or else with this MsgType.
    pub fn message_named(&self, name: &str) -> Option<&MessageType> {
        self.message_by_name
            .get(name)
            .map(|index| &self.messages[*index])
            .or_else(|| self.message(name.as_bytes()))
    }
}
