//! A dictionary, and the way from the fields of a message to Python values.

use std::sync::Arc;

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDict, PyList, PyString};
use sequencer_fix::{
    Dictionary, Item, Kind, LogonClaims, Message, Piece, Reply, Rules, Splitter, Timestamp, check, read_date,
    read_int, tag,
};

use super::encode::Encoder;
use super::session::pair;
use super::{Notation, from_latin1, to_latin1};

type Bytes<'py> = Bound<'py, PyBytes>;

/// The classes of values.
pub(super) struct Classes {
    pub(super) decimal: Py<PyAny>,
    pub(super) datetime: Py<PyAny>,
    pub(super) date: Py<PyAny>,
    pub(super) utc: Py<PyAny>,
}

/// Decodes and encodes the messages of a counterparty.
#[pyclass(frozen, module = "sequencer._native")]
pub(crate) struct FixDictionary {
    pub(super) dictionary: Arc<Dictionary>,
    /// The key of each field, by its index.
    keys: Vec<Py<PyString>>,
    /// Makes an empty dict for a message or an entry, from its name.
    make: Py<PyAny>,
    classes: Classes,
    pub(super) notation: Notation,
}

#[pymethods]
impl FixDictionary {
    #[new]
    #[pyo3(signature = (files, make, *, is_utf8 = false, has_microseconds = false))]
    fn new(
        py: Python<'_>,
        files: Vec<(String, String)>,
        make: Py<PyAny>,
        is_utf8: bool,
        has_microseconds: bool,
    ) -> PyResult<Self> {
        let files: Vec<_> = files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
        let dictionary = py.detach(|| Dictionary::read(&files)).map_err(invalid)?;
        let keys =
            dictionary.fields().iter().map(|field| PyString::intern(py, &field.name).unbind()).collect();
        let find = |module: &str, name: &str| py.import(module)?.getattr(name).map(Bound::unbind);
        let classes = Classes {
            decimal: find("decimal", "Decimal")?,
            datetime: find("datetime", "datetime")?,
            date: find("datetime", "date")?,
            utc: find("datetime", "UTC")?,
        };
        Ok(Self {
            dictionary: Arc::new(dictionary),
            keys,
            make,
            classes,
            notation: Notation { is_utf8, has_microseconds },
        })
    }

    fn find_message(&self, name: &str) -> Option<(&str, &str)> {
        self.dictionary.message_named(name).map(|found| (found.code.as_str(), found.name.as_str()))
    }

    fn find_tag(&self, name: &str) -> Option<u32> {
        self.dictionary.field_named(name).map(|field| field.tag)
    }

    #[pyo3(signature = (text, *, ignores_unknown = false))]
    fn decode<'py>(
        &self,
        py: Python<'py>,
        text: &[u8],
        ignores_unknown: bool,
    ) -> PyResult<Bound<'py, PyDict>> {
        let mut splitter = Splitter::new(usize::MAX);
        splitter.feed(text);
        let message = match splitter.next_piece() {
            Some(Piece::Message(bytes)) => Message::read(bytes, &self.dictionary),
            Some(Piece::Garbled(why)) => return Err(invalid(format!("The message is garbled: {why}."))),
            _ => return Err(invalid("The message is incomplete.")),
        };
        let rules = Rules { ignores_unknown, ignores_order: false, needs_utf8: self.notation.is_utf8 };
        let items = check(&message, &self.dictionary, rules);
        self.convert(py, &message, &items.map_err(|fault| invalid(fault.describe(&self.dictionary)))?)
    }

    fn encode<'py>(&self, name: &str, fields: &Bound<'py, PyDict>) -> PyResult<(Bytes<'py>, Bytes<'py>)> {
        let found = self.dictionary.message_named(name);
        let found = found.ok_or_else(|| invalid(format!("the dictionary has no message {name}")))?;
        let body = Encoder { dictionary: &self.dictionary, classes: &self.classes, notation: self.notation }
            .message(found, fields)?;
        Ok((PyBytes::new(fields.py(), &to_latin1(&found.code)), PyBytes::new(fields.py(), &body)))
    }

    fn refusal<'py>(
        &self,
        py: Python<'py>,
        received: &[u8],
        reason: u64,
        text: &str,
    ) -> (Bytes<'py>, Bytes<'py>) {
        let message = Message::read(received.to_vec(), &self.dictionary);
        pair(py, &Reply::business_reject(&message, reason, &self.notation.write(text)))
    }

    fn read_logon<'py>(&self, py: Python<'py>, text: &[u8]) -> PyResult<Option<([String; 6], Bytes<'py>)>> {
        let claims = LogonClaims::read(text, &self.dictionary).map_err(invalid)?;
        Ok(claims.map(|it| {
            (it.names().map(|name| from_latin1(name).into_owned()), PyBytes::new(py, it.password()))
        }))
    }
}

impl FixDictionary {
    /// Returns a checked message as a dict.
    pub(super) fn convert<'py>(
        &self,
        py: Python<'py>,
        message: &Message,
        items: &[Item],
    ) -> PyResult<Bound<'py, PyDict>> {
        let make = |name: &Bound<'py, PyAny>| {
            Ok::<_, PyErr>(self.make.bind(py).call1((name,))?.cast_into::<PyDict>()?)
        };
        let name = self.dictionary.message(message.code()).map_or("", |found| &found.name);
        let mut current = make(PyString::new(py, name).as_any())?;
        // For each open group: its name, its entries, and the dict that contains it.
        let mut open: Vec<(Bound<'py, PyAny>, Bound<'py, PyList>, Bound<'py, PyDict>)> = Vec::new();
        for item in items {
            match *item {
                Item::Value(field)
                    if matches!(field.tag, tag::BEGIN_STRING | tag::BODY_LENGTH | tag::CHECK_SUM) => {}
                Item::Value(field) => match self.dictionary.field(field.tag) {
                    Some(known) => {
                        current.set_item(
                            &self.keys[known.index],
                            self.value(py, known.kind, message.value(field))?,
                        )?;
                    }
                    None => current.set_item(field.tag, self.notation.read(message.value(field)))?,
                },
                Item::Group(counter) => {
                    let known = self.dictionary.field(counter).expect("`check` knows each counter");
                    let (key, entries) =
                        (self.keys[known.index].bind(py).clone().into_any(), PyList::empty(py));
                    current.set_item(&key, &entries)?;
                    open.push((key, entries, current.clone()));
                }
                Item::Entry => {
                    let (key, entries, _) = open.last().expect("an entry is in a group");
                    current = make(key)?;
                    entries.append(&current)?;
                }
                Item::End => current = open.pop().expect("a group ends once").2,
                Item::Behind(field) if current.contains(field.tag)? => {}
                Item::Behind(field) => {
                    current.set_item(field.tag, self.notation.read(message.value(field)))?
                }
            }
        }
        Ok(current)
    }

    fn value<'py>(&self, py: Python<'py>, kind: Kind, text: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        const CHECKED: &str = "`check` has read the value";
        let Classes { decimal, datetime, date, utc } = &self.classes;
        Ok(match kind {
            Kind::Int | Kind::Count => read_int(text).expect(CHECKED).into_pyobject(py)?.into_any(),
            Kind::Decimal => decimal.bind(py).call1((from_latin1(text),))?,
            Kind::Bool => PyBool::new(py, text == b"Y").to_owned().into_any(),
            Kind::Timestamp => {
                let Timestamp { date: (year, month, day), time } = Timestamp::read(text).expect(CHECKED);
                // Python has no leap second, so it becomes the last microsecond before it.
                let (second, microsecond) =
                    if time.2 == 60 { (59, 999_999) } else { (time.2, time.3 / 1000) };
                datetime.bind(py).call1((year, month, day, time.0, time.1, second, microsecond, utc))?
            }
            Kind::Date => date.bind(py).call1(read_date(text).expect(CHECKED))?,
            Kind::Data => PyBytes::new(py, text).into_any(),
            Kind::Char | Kind::Time | Kind::Words | Kind::Text => {
                PyString::new(py, &self.notation.read(text)).into_any()
            }
        })
    }
}

pub(super) fn invalid(text: impl std::fmt::Display) -> PyErr {
    PyValueError::new_err(text.to_string())
}
