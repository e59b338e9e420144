//! The way from Python values to the body of a message.
//!
//! Invariant: the bytes depend only on the dictionary and the values, because every gateway computes them again.

use std::borrow::Cow;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDict, PyInt, PyList, PyString, PyTuple};
use sequencer_fix::{Body, Dictionary, Layout, MessageType, Section, Timestamp, tag};

use super::Notation;
use super::dictionary::{Classes, invalid};

pub(super) struct Encoder<'a> {
    pub(super) dictionary: &'a Dictionary,
    pub(super) classes: &'a Classes,
    pub(super) notation: Notation,
}

impl Encoder<'_> {
    /// Writes the fields in the given order, but those of the header first and those of the trailer last.
    pub(super) fn message(&self, message: &MessageType, fields: &Bound<'_, PyDict>) -> PyResult<Vec<u8>> {
        let mut parts = [Body::default(), Body(Vec::with_capacity(256)), Body::default()];
        for (key, value) in fields.iter().filter(|(_, value)| !value.is_none()) {
            let tag = self.tag(&key)?;
            if tag::ENVELOPE.contains(&tag) {
                return Err(invalid(format!("the session layer sets {key}; leave it out")));
            }
            let member = message.layout.find(tag).map(|(_, member)| member);
            let body = &mut parts[member.map_or(Section::Body, |member| member.section) as usize];
            self.field(body, tag, member.and_then(|member| member.group.as_deref()), &key, &value, fields)?;
        }
        Ok(parts.map(|part| part.0).concat())
    }

    fn tag(&self, key: &Bound<'_, PyAny>) -> PyResult<u32> {
        let tag = match key.cast::<PyString>() {
            Ok(name) => self.dictionary.field_named(name.to_str()?).map(|field| field.tag),
            Err(_) => key.extract().ok().filter(|tag| *tag > 0),
        };
        tag.ok_or_else(|| invalid(format!("the dictionary has no field {key}")))
    }

    fn field(
        &self,
        body: &mut Body,
        tag: u32,
        group: Option<&Layout>,
        key: &Bound<'_, PyAny>,
        value: &Bound<'_, PyAny>,
        siblings: &Bound<'_, PyDict>,
    ) -> PyResult<()> {
        if let Some(layout) = group {
            return self.group(body, tag, layout, key, value);
        }
        let text = self.text(key, value)?;
        let known = self.dictionary.field(tag);
        match known.map_or((None, None), |field| (field.length_tag, field.data_tag)) {
            _ if text.is_empty() => body,
            (Some(length_tag), _) => body.data(length_tag, tag, &text),
            // The data field writes its length itself.
            (_, Some(data_tag)) if siblings.iter().any(|(key, _)| self.tag(&key).ok() == Some(data_tag)) => {
                body
            }
            _ => body.text(tag, &text),
        };
        Ok(())
    }

    fn group(
        &self,
        body: &mut Body,
        counter: u32,
        layout: &Layout,
        name: &Bound<'_, PyAny>,
        entries: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        let no_list = || invalid(format!("{name} is a repeating group; give it a list of dicts"));
        if !(entries.is_instance_of::<PyList>() || entries.is_instance_of::<PyTuple>()) {
            return Err(no_list());
        }
        if let count @ 1.. = entries.len()? {
            body.count(counter, count as u64);
        }
        for entry in entries.try_iter()? {
            let entry = entry?.cast_into::<PyDict>().map_err(|_| no_list())?;
            let mut fields = Vec::new();
            for (key, value) in entry.iter().filter(|(_, value)| !value.is_none()) {
                let found = layout.find(self.tag(&key)?);
                fields.push((
                    found.ok_or_else(|| invalid(format!("the group {name} has no field {key}")))?,
                    key,
                    value,
                ));
            }
            fields.sort_by_key(|((place, _), ..)| *place);
            let start = body.0.len();
            for ((_, member), key, value) in fields {
                self.field(body, member.tag, member.group.as_deref(), &key, &value, &entry)?;
            }
            let first = layout.first_tag();
            if !body.0[start..].starts_with(format!("{first}=").as_bytes()) {
                let field = self.dictionary.field(first).map_or("", |field| &field.name);
                return Err(invalid(format!(
                    "each entry of {name} needs a value for {field}, which begins it"
                )));
            }
        }
        Ok(())
    }

    fn text<'a>(&self, key: &Bound<'_, PyAny>, value: &'a Bound<'_, PyAny>) -> PyResult<Cow<'a, [u8]>> {
        let (py, classes) = (value.py(), self.classes);
        let owned = |text: Bound<'_, PyAny>| Ok(text.extract::<String>()?.into_bytes().into());
        if let Ok(text) = value.cast::<PyString>() {
            Ok(match text.to_string_lossy() {
                Cow::Borrowed(text) => self.notation.write(text),
                Cow::Owned(text) => self.notation.write(&text).into_owned().into(),
            })
        } else if let Ok(flag) = value.cast::<PyBool>() {
            Ok(if flag.is_true() { b"Y" } else { b"N" }.into())
        } else if value.is_instance_of::<PyInt>() {
            match value.extract::<i64>() {
                Ok(number) => Ok(number.to_string().into_bytes().into()),
                Err(_) => owned(value.call_method1(intern!(py, "__format__"), ("d",))?),
            }
        } else if value.is_instance(classes.decimal.bind(py))? {
            let text =
                value.call_method1(intern!(py, "__format__"), (intern!(py, "f"),))?.extract::<String>()?;
            match text.bytes().all(|byte| byte.is_ascii_digit() || b"-.".contains(&byte)) {
                true => Ok(text.into_bytes().into()),
                false => Err(invalid(format!("{key} is {text}, which is no number"))),
            }
        } else if let Ok(bytes) = value.cast::<PyBytes>() {
            Ok(bytes.as_bytes().into())
        } else if value.is_instance(classes.datetime.bind(py))? {
            self.timestamp(key, value)
                .map(|time| time.text()[..Timestamp::width(self.notation.has_microseconds)].to_vec().into())
        } else if value.is_instance(classes.date.bind(py))? {
            Ok(value.str()?.to_str()?.replace('-', "").into_bytes().into())
        } else {
            let kinds = "str, int, Decimal, bool, bytes, datetime or date";
            Err(invalid(format!("{key} is a {}, but must be {kinds}", value.get_type().name()?)))
        }
    }

    fn timestamp(&self, key: &Bound<'_, PyAny>, value: &Bound<'_, PyAny>) -> PyResult<Timestamp> {
        let py = value.py();
        let time = match value.getattr(intern!(py, "tzinfo"))? {
            zone if zone.is(&self.classes.utc) => value.clone(),
            zone if zone.is_none() => return Err(invalid(format!("{key} needs a time zone"))),
            _ => value.call_method1(intern!(py, "astimezone"), (&self.classes.utc,))?,
        };
        let part = |name: &Bound<'_, PyString>| time.getattr(name)?.extract::<u32>();
        let (year, month, day) =
            (part(intern!(py, "year"))?, part(intern!(py, "month"))?, part(intern!(py, "day"))?);
        let (hour, minute) = (part(intern!(py, "hour"))?, part(intern!(py, "minute"))?);
        let (second, microsecond) = (part(intern!(py, "second"))?, part(intern!(py, "microsecond"))?);
        Ok(Timestamp {
            date: (year as u16, month as u8, day as u8),
            time: (hour as u8, minute as u8, second as u8, microsecond * 1000),
        })
    }
}
