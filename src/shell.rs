//! Lines for the user's shell.

use std::path::Path;

/// Shell line that sets up a terminal for a dev cluster. If the program was started by its path, the line also puts its
/// directory on the `PATH`.
pub(crate) fn setup_line(program: &Path, data_dir: &Path) -> String {
    let quoted = |path: &Path| quote(&path.to_string_lossy());
    let exports = format!("eval \"$(trireme env --data-dir {})\"", quoted(data_dir));
    // A bare name has an empty parent, which has no absolute form.
    match program.parent().and_then(|dir| std::path::absolute(dir).ok()) {
        Some(dir) => format!("export PATH={}:\"$PATH\"; {exports}", quoted(&dir)),
        None => exports,
    }
}

/// Quotes a value for the shell.
pub(crate) fn quote(value: &str) -> String {
    format!("'{}'", value.replace('\'', "'\\''"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn values_are_quoted_for_the_shell() {
        assert_eq!(super::quote("a b'c"), "'a b'\\''c'");
    }

    #[test]
    fn the_setup_line_extends_the_path_only_for_a_program_started_by_its_path() {
        let line = |program: &str| super::setup_line(program.as_ref(), "/my data".as_ref());
        let exports = r#"eval "$(trireme env --data-dir '/my data')""#;
        assert_eq!(line("trireme"), exports);
        assert_eq!(line("/a b/trireme"), format!(r#"export PATH='/a b':"$PATH"; {exports}"#));
    }
}
