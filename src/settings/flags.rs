//! Settings on the command line.

use super::stored::Values;
use super::table;

/// A valid `KEY=VALUE`.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    pub name: &'static str,
    pub value: String,
}

impl std::str::FromStr for Assignment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, value) = text.split_once('=').ok_or("must be KEY=VALUE")?;
        let setting =
            table::find(name).and_then(|setting| setting.validate(value).map(|()| setting));
        Ok(Self {
            name: setting.map_err(|error| format!("{error:#}"))?.name,
            value: value.to_owned(),
        })
    }
}

impl<'a> FromIterator<&'a Assignment> for Values {
    fn from_iter<T: IntoIterator<Item = &'a Assignment>>(all: T) -> Self {
        Self(all.into_iter().map(|one| (one.name.to_owned(), one.value.clone())).collect())
    }
}
