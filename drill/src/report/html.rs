//! The report as one HTML page without scripts or external resources.

use super::text::{symbol, time};
use super::{Lane, Probe, Report, Status, StepReport};

/// Geometry of the timeline in pixels.
const LEFT: f64 = 110.0;
const WIDTH: f64 = 930.0;
const TOP: f64 = 46.0;
const LANE_HEIGHT: f64 = 50.0;
const MAX_LABEL_LENGTH: usize = 14;

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn mark(status: Status) -> String {
    format!(r#"<span class="mark {status}" title="{status}">{}</span>"#, symbol(status))
}

fn list(items: &[String]) -> String {
    let items: String = items.iter().map(|item| format!("<li>{}</li>", escape(item))).collect();
    format!("<ul>{items}</ul>")
}

fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}

fn label(probe: &Probe) -> String {
    match probe {
        Probe::Dns => "DNS".to_owned(),
        Probe::Url(url) => {
            let rest = url.split_once("://").map_or("", |(_, rest)| rest).trim_end_matches('/');
            let short: String = rest.chars().take(MAX_LABEL_LENGTH).collect();
            escape(&short) + if short == rest { "" } else { "…" }
        }
        other => capitalized(&other.to_string()),
    }
}

/// CSS class of a pause.
fn severity(ms: u64, lane: &Lane) -> &'static str {
    match ms {
        1000.. => "long",
        _ if ms > (lane.usual_ms * 3).max(100) => "short",
        _ => "usual",
    }
}

pub fn page(report: &Report) -> String {
    let Report { verdict, seed, .. } = report;
    let [cluster, scenario, started] =
        [&report.cluster, &report.scenario, &report.started_at].map(|text| escape(text));
    let (style, version) = (include_str!("page.css"), env!("CARGO_PKG_VERSION"));
    let (mark, reason, duration) =
        (mark(*verdict), escape(&capitalized(&report.reason)), time(report.duration_ms));
    let started = started.replace('T', " ").replace('Z', " UTC");
    let sections =
        [answers(report), timeline(report), steps(report), checks(report), list(&report.notes)]
            .join("\n");
    format!(
        r#"<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>Drill {verdict}: {cluster}</title><style>{style}</style></head><body>
<header><div><p class="brand"><b>trireme</b> drill<span>{started}</span></p>
<h1>{mark}Drill {verdict}</h1><p class="reason">{reason}.</p>
<dl><dt>Cluster</dt><dd>{cluster}</dd><dt>Scenario</dt><dd>{scenario}</dd><dt>Seed</dt><dd>{seed}</dd>
<dt>Duration</dt><dd>{duration}</dd></dl></div></header>
<main>{sections}
<footer>A pause is the longest time between two successes of a probe, at the worst host outside the fault.
Made by Trireme {version}.</footer></main></body></html>
"#
    )
}

fn answers(report: &Report) -> String {
    let card = |question: &str, answer: &str, detail: &str| {
        format!(
            r#"<div class="card"><p>{question}</p><strong>{answer}</strong><p>{detail}</p></div>"#
        )
    };
    let count = |status| report.checks.iter().filter(|check| check.status == status).count();
    let (passed, failed, open) =
        (count(Status::Passed), count(Status::Failed), count(Status::Inconclusive));
    let lost = match (failed, open) {
        (1.., _) => r#"<span class="failed">Check violated</span>"#,
        (0, 0) if passed > 0 => "Nothing",
        _ => "Unknown",
    };
    let worst = report.steps.iter().flat_map(|step| &step.pauses).max_by_key(|pause| pause.ms);
    let worst = worst.map(|pause| match &pause.probe {
        Probe::Writes => "for writes; nothing paused longer".to_owned(),
        other => format!("for writes; longest of all: {}, {}", label(other), time(pause.ms)),
    });
    let writes = report.longest(&Probe::Writes).map_or("Unknown".to_owned(), time);
    let cards = [
        card(
            "What can I lose?",
            &format!("{} of {} members", report.may_fail, report.members),
            "and the store keeps its quorum",
        ),
        card("How long is the pause?", &writes, &worst.unwrap_or_default()),
        card(
            "Was anything lost?",
            lost,
            &format!("{passed} of {} checks passed", passed + failed + open),
        ),
    ];
    format!(r#"<div class="grid answers">{}</div>"#, cards.concat())
}

fn timeline(report: &Report) -> String {
    if report.timeline.is_empty() {
        return String::new();
    }
    let x = |ms: u64| LEFT + WIDTH * ms as f64 / report.duration_ms.max(1) as f64;
    let bottom = TOP + LANE_HEIGHT * report.timeline.len() as f64;
    let (mut svg, mut free) = (String::new(), 0.0);
    for (step, number) in report.steps.iter().zip(1..) {
        let Some(times) = step.times else { continue };
        let (left, title) = (x(times.start_ms), escape(&step.title()));
        let (width, height) = ((x(times.healed_ms) - left).max(2.0), bottom - TOP + 6.0);
        svg += &format!(r#"<g transform="translate({left:.1})"><title>{title}</title>"#);
        svg += &format!(r#"<rect class="fault" y="40" width="{width:.1}" height="{height}"/>"#);
        svg +=
            &format!(r#"<rect class="cap {}" y="38" width="{width:.1}" height="3"/>"#, step.status);
        svg += &format!(r#"<text class="name" y="15">{number}</text>"#);
        if left >= free {
            svg += &format!(r#"<text y="31">{}</text>"#, step.fault);
            free = left + 5.8 * step.fault.to_string().len() as f64;
        }
        svg += "</g>";
    }
    for (one, number) in report.timeline.iter().zip(1..) {
        svg += &lane(one, TOP + LANE_HEIGHT * f64::from(number));
    }
    let seconds = report.duration_ms / 1000;
    let tick =
        [1, 2, 5, 10, 30, 60, 300].into_iter().find(|tick| seconds / tick < 13).unwrap_or(1800);
    for second in (0..=seconds / tick).map(|count| count * tick) {
        svg += &format!(
            r#"<text x="{:.1}" y="{}" text-anchor="middle">{second} s</text>"#,
            x(second * 1000),
            bottom + 20.0
        );
    }
    format!(
        r#"<h2>Timeline<span class="legend"><i class="fault"></i>fault<i class="usual"></i>working
<i class="short"></i>pause under 1 s<i class="long"></i>longer pause</span></h2>
<div class="card"><svg role="img" aria-label="Pauses of each probe over time" viewBox="0 0 1060 {}">{svg}</svg></div>"#,
        bottom + 26.0
    )
}

/// Bars on a logarithmic scale from 10 ms to 10 s.
fn lane(lane: &Lane, base: f64) -> String {
    let mut svg = format!(
        r#"<g transform="translate(0 {base})"><text class="name" y="-18">{}<title>{}</title></text>
<text y="-3">every {}</text><path d="M{LEFT} .5h{WIDTH}"/>"#,
        label(&lane.probe),
        escape(&lane.probe.to_string()),
        time(lane.usual_ms)
    );
    let mut left = LEFT;
    for run in lane.gaps_ms.chunk_by(|a, b| a == b) {
        let (ms, width) = (run[0], WIDTH * run.len() as f64 / lane.gaps_ms.len() as f64);
        let height = (((ms as f64).log10() - 1.0) / 3.0).clamp(0.05, 1.0) * (LANE_HEIGHT - 8.0);
        let (class, text) = (severity(ms, lane), time(ms));
        if ms > 0 {
            svg += &format!(
                r#"<rect class="{class}" x="{left:.1}" y="-{height:.1}" width="{width:.1}" height="{height:.1}">"#
            );
            svg += &format!("<title>{text}</title></rect>");
        }
        if ms >= 1000 && width > 32.0 {
            svg += &format!(
                r#"<text class="value" x="{:.1}" y="-10">{text}</text>"#,
                left + width / 2.0
            );
        }
        left += width;
    }
    svg + "</g>"
}

fn steps(report: &Report) -> String {
    let heading = |lane: &Lane| {
        format!(r#"<th title="{}">{}</th>"#, escape(&lane.probe.to_string()), label(&lane.probe))
    };
    let headings: String = report.timeline.iter().map(heading).collect();
    let row = |(step, number): (&StepReport, usize)| {
        let cell = |lane: &Lane| {
            let Some(pause) = step.pauses.iter().find(|pause| pause.probe == lane.probe) else {
                return "<td></td>".to_owned();
            };
            let errors = if pause.errors > 0 {
                format!("<small>{} failed</small>", pause.errors)
            } else {
                String::new()
            };
            format!(
                r#"<td><span class="{}">{}</span>{errors}</td>"#,
                severity(pause.ms, lane),
                time(pause.ms)
            )
        };
        let cells: String = report.timeline.iter().map(cell).collect();
        let (title, reason) = (escape(&capitalized(&step.title())), escape(&step.reason));
        let (mark, warnings) = (mark(step.status), list(&step.warnings));
        format!(
            r#"<tr><td class="item">{mark}<b>{number}. {title}</b><p>{reason}</p>{warnings}</td>{cells}</tr>"#
        )
    };
    let rows: String = report.steps.iter().zip(1..).map(row).collect();
    format!(
        r#"<h2>Steps and pauses</h2><div class="card"><table><tr><th>Fault and effect</th>{headings}</tr>{rows}</table></div>"#
    )
}

fn checks(report: &Report) -> String {
    let cards = report.checks.iter().map(|check| {
        let (mark, title) = (mark(check.status), check.name.title());
        let (reason, violations) = (escape(&check.reason), list(&check.violations));
        format!(r#"<div class="card"><div class="item">{mark}<b>{title}</b><p>{reason}</p>{violations}</div></div>"#)
    });
    let cards: String = cards.collect();
    if cards.is_empty() {
        cards
    } else {
        format!(r#"<h2>Checks</h2><div class="grid">{cards}</div>"#)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::target::{Fault, FaultKind, MAX_DURATION, Topology};

    #[test]
    fn texts_of_the_cluster_are_escaped() {
        let text = "<script>";
        let fault = Fault {
            kind: FaultKind::Cut,
            hosts: vec![text.into()],
            role: None,
            duration: MAX_DURATION,
        };
        let mut report = Report::new(text, text, 1, &Topology::default());
        report.steps.push(StepReport::new(&fault, text.into()));
        report.steps[0].set(Status::Failed, text);
        report.timeline.push(Lane {
            probe: Probe::Url(format!("http://{text}")),
            usual_ms: 0,
            gaps_ms: vec![0, 5],
        });
        report.conclude(Some(text.into()));
        let page = page(&report);
        assert!(
            page.contains("Drill failed")
                && page.contains("&lt;script&gt;")
                && !page.contains(text)
        );
    }
}
