//! Static tokens (`--token-auth-file`): lines of `token,user,uid,"group,group"`.

use async_trait::async_trait;
use std::collections::HashMap;
use std::path::Path;

use super::authenticator::{AuthenticationError, Authenticator, Credentials, Reviewed};
use crate::error::Error;
use crate::identity::UserInfo;

/// Users by token.
#[derive(Debug, Default)]
pub(crate) struct StaticTokens(HashMap<String, UserInfo>);

impl StaticTokens {
    /// Reads the token file.
    pub(crate) fn load(path: &Path) -> Result<Self, Error> {
        let bad = |why: String| Error::TokenFile { path: path.display().to_string(), why };
        let text = stdx::file::read_text(path).map_err(|error| bad(error.to_string()))?;
        let mut users = HashMap::new();
        for (at, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            let cells = cells(line);
            let [token, name, rest @ ..] = &cells[..] else {
                return Err(bad(format!("line {} has no user", at + 1)));
            };
            let uid = rest.first().cloned().unwrap_or_default();
            let groups = rest.get(1).map(String::as_str).unwrap_or_default().split(',');
            let groups = groups.map(str::trim).filter(|group| !group.is_empty()).map(str::to_owned);
            let user = UserInfo {
                name: name.clone(),
                uid,
                groups: groups.collect(),
                ..UserInfo::default()
            };
            users.insert(token.clone(), user);
        }
        Ok(Self(users))
    }
}

#[async_trait]
impl Authenticator for StaticTokens {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<Reviewed>, AuthenticationError> {
        let user = credentials.token.and_then(|token| self.0.get(token));
        Ok(user.and_then(|user| credentials.accept(user.clone())))
    }
}

/// Splits a CSV line; cells may be in double quotes.
fn cells(line: &str) -> Vec<String> {
    let mut cells = vec![String::new()];
    let mut quoted = false;
    for c in line.trim().chars() {
        match c {
            '"' => quoted = !quoted,
            ',' if !quoted => cells.push(String::new()),
            _ => cells.last_mut().expect("begins with one").push(c),
        }
    }
    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_cells_contain_commas() {
        assert_eq!(cells("t,admin,1,\"a,b\""), ["t", "admin", "1", "a,b"]);
        assert_eq!(cells("t,admin"), ["t", "admin"]);
    }
}
