//! Checks a message against a dictionary, and finds its repeating groups.

use crate::values::{compare, is_decimal, read_count, read_time};
use crate::{
    Dictionary, Fault, Field, FieldType, Kind, Layout, Message, Reason, Section, Timestamp, read_date,
    read_int, tag,
};

/// A part of a valid message. Groups are nested like brackets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item {
    /// A field with a valid value, or an unknown one that is ignored.
    Value(Field),
    /// The beginning of the repeating group whose counter has this tag.
    Group(u32),
    /// The beginning of an entry in the innermost open group.
    Entry,
    /// The end of that group.
    End,
    /// An unknown field at the end of that group, again. Only its sender knows whether it belongs to the last entry or to
    /// what contains the group, so both get it. A field with the same tag that is certainly outside the group outranks it.
    Behind(Field),
}

/// How the check of a counterparty's messages differs from the standard.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules {
    /// A field that the dictionary does not have for this message is no fault.
    pub ignores_unknown: bool,
    /// Fields of the header may stand in the body, and those of an entry in any order behind the one that begins it.
    pub ignores_order: bool,
    /// All values but data must be UTF-8. Replacing other bytes could make two ids equal.
    pub needs_utf8: bool,
}

/// Returns the parts of a message, or its first fault.
pub fn check(message: &Message, dictionary: &Dictionary, rules: Rules) -> Result<Vec<Item>, Fault> {
    let fields = message.fields()?;
    let found = dictionary.message(message.code()).ok_or(Reason::InvalidType.at(tag::MSG_TYPE))?;
    let is_unreadable = |field: &&Field| {
        std::str::from_utf8(message.value(**field)).is_err()
            && dictionary.field(field.tag).is_none_or(|known| known.kind != Kind::Data)
    };
    if rules.needs_utf8
        && let Some(field) = fields.iter().find(is_unreadable)
    {
        return Err(Reason::WrongFormat.at(field.tag));
    }
    let items = Vec::with_capacity(fields.len());
    let mut walk = Walk { message, dictionary, rules, fields, items };
    walk.members(&found.layout, false)?;
    Ok(walk.items)
}

struct Walk<'a> {
    message: &'a Message,
    dictionary: &'a Dictionary,
    rules: Rules,
    /// The fields that were not visited yet.
    fields: &'a [Field],
    items: Vec<Item>,
}

impl Walk<'_> {
    /// Visits the fields of the message, or of one entry of a group.
    fn members(&mut self, layout: &Layout, is_entry: bool) -> Result<(), Fault> {
        // `vec!` would call `calloc`, which glibc does not serve from its cache.
        let mut seen = Vec::new();
        seen.resize(layout.members.len(), false);
        let (mut section, mut last) = (Section::Header, None);
        while let [field, rest @ ..] = self.fields {
            let (tag, definition) = (field.tag, self.dictionary.field(field.tag));
            let Some(((place, member), definition)) = layout.find(tag).zip(definition) else {
                match definition {
                    Some(_) if is_entry => break,
                    Some(_) if !self.rules.ignores_unknown => return Err(Reason::ForeignTag.at(tag)),
                    None if !self.rules.ignores_unknown => return Err(Reason::InvalidTag.at(tag)),
                    // Only valid values reach the mapping under a name.
                    Some(known) if check_value(known, self.message.value(*field)).is_err() => {}
                    _ => self.items.push(Item::Value(*field)),
                }
                self.fields = rest;
                continue;
            };
            if is_entry && place == 0 && last.is_some() {
                break;
            } else if is_entry && Some(place) <= last && !self.rules.ignores_order {
                return Err(Reason::MisplacedInGroup.at(tag));
            } else if seen[place] {
                return Err(Reason::RepeatedTag.at(tag));
            } else if member.section < section && !self.rules.ignores_order {
                return Err(Reason::MisplacedTag.at(tag));
            }
            (seen[place], section, last, self.fields) = (true, member.section, Some(place), rest);
            let value = self.message.value(*field);
            check_value(definition, value).map_err(|reason| reason.at(tag))?;
            match &member.group {
                Some(entry) => {
                    self.group(tag, read_count(value).ok_or(Reason::WrongFormat.at(tag))?, entry)?
                }
                None => self.items.push(Item::Value(*field)),
            }
        }
        let missing = layout.required.iter().find(|place| !seen[**place]);
        missing.map_or(Ok(()), |place| Err(Reason::MissingTag.at(layout.members[*place].tag)))
    }

    fn group(&mut self, counter: u32, stated: u64, entry: &Layout) -> Result<(), Fault> {
        self.items.push(Item::Group(counter));
        let (mut count, start) = (0, self.fields);
        while let Some(next) = self.fields.first().filter(|next| entry.find(next.tag).is_some()) {
            if next.tag != entry.first_tag() {
                return Err(Reason::MisplacedInGroup.at(next.tag));
            }
            self.items.push(Item::Entry);
            self.members(entry, true)?;
            count += 1;
        }
        self.items.push(Item::End);
        let backwards = start[..start.len() - self.fields.len()].iter().rev();
        let unknown = backwards.take_while(|field| self.dictionary.field(field.tag).is_none());
        self.items.extend(unknown.copied().map(Item::Behind));
        if count == stated { Ok(()) } else { Err(Reason::WrongCount.at(counter)) }
    }
}

fn check_value(field: &FieldType, value: &[u8]) -> Result<(), Reason> {
    let is_listed = |word: &[u8]| field.values.binary_search_by(|listed| compare(listed, word)).is_ok();
    let is_well_formed = match field.kind {
        _ if value.is_empty() => return Err(Reason::EmptyValue),
        Kind::Int => read_int(value).is_some(),
        Kind::Count => read_count(value).is_some(),
        Kind::Decimal => is_decimal(value),
        // FIX 4.4 lists values of two digits for some fields of this type, such as MiscFeeType.
        Kind::Char => value.len() == 1 || is_listed(value),
        Kind::Bool => matches!(value, b"Y" | b"N"),
        Kind::Timestamp => Timestamp::read(value).is_some(),
        Kind::Date => read_date(value).is_some(),
        Kind::Time => read_time(value).is_some(),
        Kind::Words | Kind::Data | Kind::Text => true,
    };
    let is_allowed = match field.kind {
        _ if !is_well_formed => return Err(Reason::WrongFormat),
        _ if field.values.is_empty() || is_listed(value) => true,
        Kind::Int | Kind::Count => {
            read_int(value).is_some_and(|number| is_listed(number.to_string().as_bytes()))
        }
        Kind::Words => value.split(|byte| *byte == b' ').all(is_listed),
        _ => false,
    };
    if is_allowed { Ok(()) } else { Err(Reason::WrongValue) }
}
