//! Reads dictionaries in the XML format of QuickFIX.
//!
//! Several files make one dictionary, such as one for the transport and one for the application. A later file replaces the
//! fields and components of earlier ones, and adds to their header, trailer and messages.

use std::collections::BTreeMap;

use roxmltree::{Document, Node};

use crate::{Dictionary, FieldType, Kind, Layout, Member, MessageType, Section, read_int, tag};

/// Components and groups within each other. Only a cycle exceeds it.
const DEPTH_MAX: usize = 32;
/// Members of all messages after expanding the components; several times that of the largest standard dictionary.
const MEMBERS_MAX: usize = 4_000_000;

/// A fault of a dictionary, with its place.
#[derive(Debug, thiserror::Error)]
#[error("{file}, line {line}: {problem}")]
pub struct DictionaryError {
    /// Name of the file.
    pub file: String,
    /// Line in it, from 1.
    pub line: u32,
    /// What is wrong.
    pub problem: String,
}

/// An element, and the name of its file.
#[derive(Clone, Copy)]
struct Element<'a> {
    file: &'a str,
    node: Node<'a, 'a>,
}

impl<'a> Element<'a> {
    fn error(self, problem: String) -> DictionaryError {
        let line = self.node.document().text_pos_at(self.node.range().start).row;
        DictionaryError { file: self.file.to_owned(), line, problem }
    }

    fn kind(self) -> &'a str {
        self.node.tag_name().name()
    }

    fn attribute(self, name: &str) -> Result<&'a str, DictionaryError> {
        let value = self.node.attribute(name).map(str::trim).filter(|value| !value.is_empty());
        value.ok_or_else(|| self.error(format!("<{}> needs the attribute `{name}`", self.kind())))
    }

    fn is_set(self, name: &str) -> bool {
        matches!(self.node.attribute(name), Some("Y" | "y" | "true"))
    }

    fn children(self) -> impl Iterator<Item = Self> {
        self.node.children().filter(Node::is_element).map(move |node| Self { node, ..self })
    }
}

/// The definitions of all files. In each list, the latest file comes first.
#[derive(Default)]
struct Definitions<'a> {
    fields: BTreeMap<u32, FieldType>,
    names: BTreeMap<&'a str, u32>,
    components: BTreeMap<&'a str, Element<'a>>,
    headers: Vec<Element<'a>>,
    trailers: Vec<Element<'a>>,
    messages: BTreeMap<&'a str, Vec<Element<'a>>>,
}

impl Dictionary {
    /// Reads files, each given by name and text.
    pub fn read(files: &[(&str, &str)]) -> Result<Self, DictionaryError> {
        let mut documents = Vec::new();
        for (file, text) in files {
            documents.push(Document::parse(text).map_err(|error| DictionaryError {
                file: (*file).to_owned(),
                line: error.pos().row,
                problem: format!("this is no well-formed XML: {error}"),
            })?);
        }
        let mut all = Definitions::default();
        for ((file, _), document) in files.iter().zip(&documents) {
            all.add(Element { file, node: document.root_element() })?;
        }
        all.find_lengths();
        let (mut messages, mut budget) = (BTreeMap::new(), MEMBERS_MAX);
        for (code, bodies) in &all.messages {
            let mut members = Vec::new();
            let parts =
                [(Section::Header, &all.headers), (Section::Trailer, &all.trailers), (Section::Body, bodies)];
            for (section, elements) in parts {
                for element in elements {
                    all.expand(
                        *element,
                        Place { section, is_required: true, depth: 0 },
                        &mut members,
                        &mut budget,
                    )?;
                }
            }
            let name = bodies[0].attribute("name")?.to_owned();
            messages
                .insert(*code, MessageType { code: (*code).to_owned(), name, layout: Layout::new(members) });
        }
        Ok(Self::new(all.fields, &all.names, messages))
    }
}

#[derive(Clone, Copy)]
struct Place {
    section: Section,
    /// Whether all components around it are required.
    is_required: bool,
    depth: usize,
}

impl<'a> Definitions<'a> {
    fn add(&mut self, root: Element<'a>) -> Result<(), DictionaryError> {
        if root.kind() != "fix" {
            let found = root.kind();
            return Err(
                root.error(format!("a dictionary in QuickFIX's format begins with <fix>, not <{found}>"))
            );
        }
        for part in root.children() {
            match part.kind() {
                "header" => self.headers.insert(0, part),
                "trailer" => self.trailers.insert(0, part),
                "fields" => part.children().try_for_each(|field| self.add_field(field))?,
                "components" => {
                    for component in part.children() {
                        self.components.insert(component.attribute("name")?, component);
                    }
                }
                "messages" => {
                    for message in part.children() {
                        self.messages.entry(message.attribute("msgtype")?).or_default().insert(0, message);
                    }
                }
                other => return Err(part.error(format!("<{other}> is no part of a dictionary"))),
            }
        }
        Ok(())
    }

    fn add_field(&mut self, field: Element<'a>) -> Result<(), DictionaryError> {
        let (name, number) = (field.attribute("name")?, field.attribute("number")?);
        let tag = number.parse().ok().filter(|tag| *tag > 0);
        let tag = tag.ok_or_else(|| field.error(format!("the tag of {name} must be a positive number")))?;
        let kind = kind_of(&field.attribute("type")?.to_ascii_uppercase());
        let mut values = Vec::new();
        // The messages decide which types exist.
        if tag != tag::MSG_TYPE && kind != Kind::Bool && !field.is_set("allowOtherValues") {
            for value in field.children() {
                let text = value.attribute("enum")?.as_bytes();
                let number = read_int(text).filter(|_| matches!(kind, Kind::Int | Kind::Count));
                values.push(number.map_or(text.to_vec(), |number| number.to_string().into_bytes()));
            }
        }
        values.sort();
        self.names.insert(name, tag);
        self.fields.insert(
            tag,
            FieldType {
                tag,
                name: name.to_owned(),
                kind,
                length_tag: None,
                data_tag: None,
                index: 0,
                values,
            },
        );
        Ok(())
    }

    /// The format does not link a data field with its length. That field has the same name with a suffix, or the tag before.
    fn find_lengths(&mut self) {
        for field in self.fields.values_mut().filter(|field| field.kind == Kind::Data) {
            let named = |suffix| self.names.get(format!("{}{suffix}", field.name).as_str()).copied();
            field.length_tag = Some(named("Len").or_else(|| named("Length")).unwrap_or(field.tag - 1));
        }
        let pairs: BTreeMap<_, _> =
            self.fields.values().filter_map(|it| Some((it.length_tag?, it.tag))).collect();
        for field in self.fields.values_mut() {
            field.data_tag = pairs.get(&field.tag).copied();
        }
    }

    fn expand(
        &self,
        parent: Element<'a>,
        place: Place,
        members: &mut Vec<Member>,
        budget: &mut usize,
    ) -> Result<(), DictionaryError> {
        for element in parent.children() {
            let name = element.attribute("name")?;
            if place.depth > DEPTH_MAX || *budget == 0 {
                return Err(element.error(format!("{name} contains itself, or is nested too often")));
            }
            *budget -= 1;
            let (is_required, depth) = (place.is_required && element.is_set("required"), place.depth + 1);
            let missing = |part| element.error(format!("{name} is not defined in <{part}>"));
            let group = match element.kind() {
                "field" => None,
                "component" => {
                    let component = self.components.get(name).ok_or_else(|| missing("components"))?;
                    self.expand(*component, Place { is_required, depth, ..place }, members, budget)?;
                    continue;
                }
                "group" => {
                    let mut entry = Vec::new();
                    self.expand(
                        element,
                        Place { section: Section::Body, is_required: true, depth },
                        &mut entry,
                        budget,
                    )?;
                    Some(Box::new(Layout::new(entry)))
                }
                other => return Err(element.error(format!("<{other}> is no field, group or component"))),
            };
            let tag = *self.names.get(name).ok_or_else(|| missing("fields"))?;
            members.push(Member { tag, section: place.section, group, is_required });
        }
        Ok(())
    }
}

fn kind_of(name: &str) -> Kind {
    match name {
        "INT" | "DAYOFMONTH" => Kind::Int,
        "LENGTH" | "NUMINGROUP" | "SEQNUM" | "TAGNUM" => Kind::Count,
        "FLOAT" | "QTY" | "QUANTITY" | "PRICE" | "PRICEOFFSET" | "AMT" | "PERCENTAGE" => Kind::Decimal,
        "CHAR" => Kind::Char,
        "BOOLEAN" => Kind::Bool,
        "UTCTIMESTAMP" | "TIME" => Kind::Timestamp,
        "LOCALMKTDATE" | "UTCDATEONLY" | "UTCDATE" | "DATE" => Kind::Date,
        "UTCTIMEONLY" => Kind::Time,
        "MULTIPLEVALUESTRING" | "MULTIPLESTRINGVALUE" | "MULTIPLECHARVALUE" => Kind::Words,
        "DATA" | "XMLDATA" => Kind::Data,
        _ => Kind::Text,
    }
}
