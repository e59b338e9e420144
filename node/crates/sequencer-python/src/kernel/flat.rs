//! Encodes and decodes the usual values of a flat type, without a call of `msgspec`. `sequencer.state_machine._flat` describes the type.
//!
//! Invariant: each result equals that of `msgspec`, and an encoded value decodes to an equal one, so it needs no further check. A value or a payload
//! without a result may be valid too, so the caller then asks `msgspec`.

use pyo3::exceptions::PyTypeError;
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyFloat, PyInt, PyString, PyTuple, PyType};

use super::decimals::{decimal_class, is_usual};
use super::nesting::number;
use crate::type_walk::offset_of;

const INT: u8 = 1;
const FLOAT: u8 = 2;
const TEXT: u8 = 4;
const BYTES: u8 = 8;
const DECIMAL: u8 = 16;

/// As `FlatField` in Python.
#[derive(FromPyObject)]
struct Field {
    name: String,
    prefix: Vec<u8>,
    families: u8,
    choices: Vec<(Py<PyAny>, Vec<u8>)>,
}

/// Codec of a struct whose fields are single values, or of one such value.
#[pyclass(frozen)]
pub(crate) struct FlatCodec {
    /// The struct, and where its instances keep each field.
    class: Option<(Py<PyType>, Vec<isize>)>,
    fields: Vec<Field>,
    /// Whether the struct takes all fields as positional arguments.
    is_positional: bool,
}

#[pymethods]
impl FlatCodec {
    #[new]
    fn new(kind: Option<Bound<'_, PyType>>, fields: Vec<Field>, is_positional: bool) -> PyResult<Self> {
        let with_offsets = |class: Bound<'_, PyType>| {
            let offsets: Option<_> = fields.iter().map(|field| offset_of(&class, &field.name)).collect();
            offsets.map(|it| (class.unbind(), it)).ok_or_else(|| PyTypeError::new_err("a field has no slot"))
        };
        Ok(Self { class: kind.map(with_offsets).transpose()?, fields, is_positional })
    }

    /// Encode a value, or call `otherwise` with an unusual one.
    fn encode_or<'py>(
        &self,
        otherwise: &Bound<'py, PyAny>,
        value: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let mut bytes = Vec::with_capacity(512);
        match self.encode(value, &mut bytes) {
            Some(()) => Ok(PyBytes::new(value.py(), &bytes).into_any()),
            None => otherwise.call1((value,)),
        }
    }
}

impl FlatCodec {
    /// Appends an encoded value. Without a result, it may have appended a part.
    pub(crate) fn encode(&self, value: &Bound<'_, PyAny>, bytes: &mut Vec<u8>) -> Option<()> {
        let Some((class, offsets)) = &self.class else { return self.fields.first()?.push(value, bytes) };
        if value.get_type_ptr().cast() != class.as_ptr() {
            return None;
        }
        self.fields.iter().zip(offsets).try_for_each(|(field, offset)| {
            // SAFETY: the value's class has a slot for an object at this offset. It is null if the field was deleted.
            let inner = unsafe {
                let slot = value.as_ptr().byte_offset(*offset).cast::<*mut ffi::PyObject>();
                Bound::from_borrowed_ptr_or_opt(value.py(), slot.read())
            };
            field.push(&inner?, bytes)
        })
    }

    /// Decodes a payload that has all fields in their declared order.
    pub(crate) fn decode<'py>(&self, py: Python<'py>, mut rest: &[u8]) -> Option<Bound<'py, PyAny>> {
        let Some((class, _)) = &self.class else {
            return self.fields.first()?.take(py, &mut rest).filter(|_| rest.is_empty());
        };
        if !self.is_positional {
            return None;
        }
        // SAFETY: the function returns a new tuple, or null with an error. A tuple may be dropped before it is full.
        let values = unsafe {
            let made = ffi::PyTuple_New(self.fields.len() as isize);
            Bound::from_owned_ptr_or_err(py, made).ok()?.cast_into_unchecked::<PyTuple>()
        };
        for (field, index) in self.fields.iter().zip(0..) {
            let value = field.take(py, &mut rest)?;
            // SAFETY: nobody else has the tuple, the index is in its range, and it takes the reference over.
            unsafe { ffi::PyTuple_SetItem(values.as_ptr(), index, value.into_ptr()) };
        }
        rest.is_empty().then(|| class.bind(py).call1(values).ok())?
    }
}

impl Field {
    /// Appends the field. Instances of subclasses and NaN may not decode to an equal value, and 64 KiB gain nothing.
    #[inline]
    fn push(&self, value: &Bound<'_, PyAny>, bytes: &mut Vec<u8>) -> Option<()> {
        bytes.extend_from_slice(&self.prefix);
        if self.families & INT != 0 && value.is_exact_instance_of::<PyInt>() {
            push_int(bytes, value.extract().ok()?);
        } else if self.families & TEXT != 0 && value.is_exact_instance_of::<PyString>() {
            let text = value.cast_exact::<PyString>().ok()?.to_str().ok()?;
            match u16::try_from(text.len()).ok()? {
                length @ ..32 => bytes.push(0xa0 | length as u8),
                length => push_number(bytes, 0xd9, u8::from(length > 0xff), length.into()),
            }
            bytes.extend_from_slice(text.as_bytes());
        } else if self.families & BYTES != 0 && value.is_exact_instance_of::<PyBytes>() {
            let content = value.cast_exact::<PyBytes>().ok()?.as_bytes();
            let length = u16::try_from(content.len()).ok()?;
            push_number(bytes, 0xc4, u8::from(length > 0xff), length.into());
            bytes.extend_from_slice(content);
        } else if self.families & FLOAT != 0 && value.is_exact_instance_of::<PyFloat>() {
            let number = value.extract::<f64>().ok().filter(|it| !it.is_nan())?;
            bytes.push(0xcb);
            bytes.extend_from_slice(&number.to_be_bytes());
        } else if self.families & DECIMAL != 0 && value.is_exact_instance(decimal_class(value.py()).ok()?) {
            let text = value.str().ok()?;
            let text = text.to_str().ok().map(str::as_bytes).filter(|it| is_usual(it))?;
            bytes.push(0xa0 | text.len() as u8);
            bytes.extend_from_slice(text);
        } else {
            bytes.extend_from_slice(&self.choices.iter().find(|(choice, _)| choice.is(value))?.1);
        }
        Some(())
    }

    /// Removes the field from the front of a payload, and returns its value.
    #[inline]
    fn take<'py>(&self, py: Python<'py>, rest: &mut &[u8]) -> Option<Bound<'py, PyAny>> {
        let start = rest.strip_prefix(&self.prefix[..])?;
        *rest = start;
        let (first, takes) = (number(rest, 1)?, |family: u8| self.families & family != 0);
        let text = |content: &[u8]| PyString::from_bytes(py, content).ok().map(Bound::into_any);
        Some(match first {
            0..=0x7f | 0xe0..=0xff if takes(INT) => PyInt::new(py, first as i8).into_any(),
            0xcc..=0xcf if takes(INT) => PyInt::new(py, number(rest, 1 << (first & 3))?).into_any(),
            0xd0..=0xd3 if takes(INT) => {
                let unused = 64 - (8 << (first & 3));
                PyInt::new(py, (number(rest, 1 << (first & 3))? << unused) as i64 >> unused).into_any()
            }
            0xcb if takes(FLOAT) => PyFloat::new(py, f64::from_bits(number(rest, 8)?)).into_any(),
            0xa0..=0xbf if takes(TEXT) => text(rest.split_off(..first as usize & 31)?)?,
            0xa0..=0xbf if takes(DECIMAL) => {
                let digits = rest.split_off(..first as usize & 31).filter(|it| is_usual(it))?;
                decimal_class(py).ok()?.call1((text(digits)?,)).ok()?
            }
            0xd9..=0xda if takes(TEXT) => text(counted(rest, 1 << (first - 0xd9))?)?,
            0xc4..=0xc5 if takes(BYTES) => PyBytes::new(py, counted(rest, 1 << (first - 0xc4))?).into_any(),
            _ => {
                let (choice, encoded) = self.choices.iter().find(|(_, it)| start.starts_with(it))?;
                *rest = &start[encoded.len()..];
                choice.bind(py).clone()
            }
        })
    }
}

/// Takes a length of this many bytes, and as much content.
#[inline]
fn counted<'a>(rest: &mut &'a [u8], bytes: usize) -> Option<&'a [u8]> {
    let length = number(rest, bytes)?;
    rest.split_off(..length as usize)
}

/// Appends the shortest form of an integer.
#[inline]
fn push_int(bytes: &mut Vec<u8>, number: i64) {
    let power = |bits: u64| u8::from(bits > 0xff) + u8::from(bits > 0xffff) + u8::from(bits > 0xffff_ffff);
    match number {
        -32..128 => bytes.push(number as u8),
        128.. => push_number(bytes, 0xcc, power(number as u64), number),
        _ => push_number(bytes, 0xd0, power((!number as u64) << 1), number),
    }
}

/// Appends the byte `first + power`, and a number in `1 << power` bytes.
#[inline]
fn push_number(bytes: &mut Vec<u8>, first: u8, power: u8, number: i64) {
    bytes.push(first + power);
    bytes.extend_from_slice(&number.to_be_bytes()[8 - (1 << power)..]);
}
