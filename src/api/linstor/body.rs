//! Reads JSON bodies as LINSTOR does: null is absent, scalars convert into each other, and unknown fields are errors.

use std::collections::BTreeMap;

use holdfast_model::refusal::quote;
use serde_json::Value;

use super::failure::{Code, Failure, Result, all};

/// An empty body is null.
pub fn parse(bytes: &[u8]) -> Result<Value> {
    if bytes.trim_ascii().is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(bytes).map_err(|error| unparsable(&format!("{error}; send valid JSON")))
}

fn unparsable(why: &str) -> Failure {
    Code::Unparsable.because(format!("Unable to parse input json: {why}"))
}

/// A value in a body, with the name of its field for messages.
#[derive(Clone, Copy)]
pub struct Field<'a> {
    name: &'a str,
    value: &'a Value,
}

impl<'a> Field<'a> {
    pub fn body(value: &'a Value) -> Self {
        Self { name: "body", value }
    }

    /// Checks that it is absent, or an object with fields from these two lists of words. Those in `unsupported`
    /// must ask for nothing.
    pub fn object(self, known: &str, unsupported: &str) -> Result<Self> {
        for field in self.fields()? {
            let (is_in, name) =
                (|words: &str| words.split_whitespace().any(|it| it == field.name), quote(field.name));
            if !is_in(known) && !is_in(unsupported) {
                return Err(unparsable(&format!(
                    "{name} is not a field of {}; the fields are [{known}]",
                    quote(self.name)
                )));
            }
        }
        self.check_empty(unsupported).map(|()| self)
    }

    /// Refuses each of these fields that asks for something.
    pub fn check_empty(self, names: &str) -> Result<()> {
        let given = names.split_whitespace().filter(|name| !Field::body(&self.value[*name]).is_empty());
        all(given.map(|name| {
            Err(Code::InvalidRequest.because(format!("holdfast cannot apply \"{name}\": leave it out")))
        }))
    }

    pub fn get(self, name: &'a str) -> Self {
        Self { name, value: &self.value[name] }
    }

    pub fn is_present(self) -> bool {
        !self.value.is_null()
    }

    pub fn json(self) -> &'a Value {
        self.value
    }

    /// It asks for nothing.
    pub fn is_empty(self) -> bool {
        match self.value {
            Value::Null => true,
            Value::Bool(value) => !value,
            Value::Number(_) => false,
            Value::String(text) => text.is_empty(),
            Value::Array(items) => items.iter().all(|item| item == ""),
            Value::Object(fields) => fields.is_empty(),
        }
    }

    fn is_not(self, what: &str) -> Failure {
        let value = self.value.as_str().map_or_else(|| self.value.to_string(), str::to_owned);
        unparsable(&format!("{} is {}; send {what}", quote(self.name), quote(&value)))
    }

    fn fields(self) -> Result<impl Iterator<Item = Self>> {
        if self.is_present() && !self.value.is_object() {
            return Err(self.is_not("an object"));
        }
        Ok(self.value.as_object().into_iter().flatten().map(|(name, value)| Self { name, value }))
    }

    pub fn items(self) -> Result<impl Iterator<Item = Self>> {
        if self.is_present() && !self.value.is_array() {
            return Err(self.is_not("an array"));
        }
        Ok(self.value.as_array().into_iter().flatten().map(move |value| Self { value, ..self }))
    }

    /// Empty if it is absent.
    pub fn text(self) -> Result<String> {
        match self.value {
            Value::Null => Ok(String::new()),
            Value::String(text) => Ok(text.clone()),
            Value::Bool(_) | Value::Number(_) => Ok(self.value.to_string()),
            Value::Array(_) | Value::Object(_) => Err(self.is_not("a string")),
        }
    }

    /// None if it is absent or empty.
    pub fn name(self) -> Result<Option<String>> {
        Ok(Some(self.text()?).filter(|text| !text.is_empty()))
    }

    /// Without empty ones.
    pub fn names(self) -> Result<Vec<String>> {
        self.items()?.filter_map(|item| item.name().transpose()).collect()
    }

    pub fn map(self) -> Result<BTreeMap<String, String>> {
        self.fields()?.map(|field| Ok((field.name.to_owned(), field.text()?))).collect()
    }

    /// Perl may send a quotient as a float. A fraction is rounded up, so that no device is smaller than requested.
    pub fn number(self) -> Result<Option<i64>> {
        if let Some(float) = self.value.as_f64().filter(|_| self.value.is_f64()) {
            return Ok(Some(float.ceil() as i64));
        }
        let parsed = self.name().ok().and_then(|text| text.map(|text| text.trim().parse()).transpose().ok());
        parsed.ok_or_else(|| self.is_not("a whole number"))
    }

    pub fn flag(self) -> Result<bool> {
        match self.text().map(|text| text.to_ascii_lowercase()).as_deref() {
            Ok("true" | "1") => Ok(true),
            Ok("false" | "0" | "") => Ok(false),
            Ok(_) | Err(_) => Err(self.is_not("true or false")),
        }
    }

    /// Layers are names, or objects with a `type`.
    pub fn layers(self) -> Result<String> {
        let kind = |layer: Self| if layer.value.is_object() { layer.get("type") } else { layer }.text();
        Ok(self.items()?.map(kind).collect::<Result<Vec<_>>>()?.join(","))
    }

    /// Refuses a layer stack for which DRBD on storage is no substitute.
    pub fn check_layers(self) -> Result<()> {
        let layers = self.layers()?;
        let is_replaceable = |it| matches!(it, "" | "drbd" | "storage" | "cache" | "writecache" | "bcache");
        let lower = layers.to_ascii_lowercase();
        if lower.split(',').all(is_replaceable) {
            return Ok(());
        }
        Err(Code::InvalidLayers
            .because(format!("holdfast cannot stack the layers {}: use drbd,storage", quote(&layers))))
    }
}
