//! Signals by name and number, including real-time signals.
//!
//! `nix` supports only the signals up to 31, but images of systemd use `SIGRTMIN+3`. Names and
//! numbers are parsed as containerd parses them: with or without `SIG`, in any case, `RTMIN+N` and
//! `RTMAX-N`.

use nix::sys::signal::Signal;

/// Number of `SIGRTMIN`. The C libraries reserve the numbers below it (32 and 33).
const RT_MIN: i32 = 34;
/// Number of `SIGRTMAX`, the last signal.
const RT_MAX: i32 = 64;

/// Number of a signal; `None` if the text denotes no signal.
pub(crate) fn parse(text: &str) -> Option<i32> {
    let text = text.trim().to_ascii_uppercase();
    if let Ok(number) = text.parse::<i32>() {
        return (1..=RT_MAX).contains(&number).then_some(number);
    }
    let name = text.strip_prefix("SIG").unwrap_or(&text);
    let offset = |rest: &str, sign: char| match rest {
        "" => Some(0),
        rest => rest.strip_prefix(sign)?.parse::<u8>().ok().map(i32::from),
    };
    let real_time = match (name.strip_prefix("RTMIN"), name.strip_prefix("RTMAX")) {
        (Some(rest), _) => RT_MIN + offset(rest, '+')?,
        (_, Some(rest)) => RT_MAX - offset(rest, '-')?,
        _ => return format!("SIG{name}").parse::<Signal>().ok().map(|signal| signal as i32),
    };
    (RT_MIN..=RT_MAX).contains(&real_time).then_some(real_time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_are_read_by_name_and_number() {
        let same = [
            ("SIGTERM", 15),
            ("term", 15),
            ("Sigquit", 3),
            ("9", 9),
            ("37", 37),
            ("SIGRTMIN", 34),
            ("SIGRTMIN+3", 37),
            ("RTMIN+3", 37),
            ("SIGRTMAX-2", 62),
            ("SIGRTMAX", 64),
        ];
        for (text, number) in same {
            assert_eq!(parse(text), Some(number), "{text}");
        }
        for text in ["", "0", "-9", "65", "NOPE", "SIGRTMIN+31", "SIGRTMIN-1", "SIGRTMIN+x"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
