//! SVG 1.1 charts of simulation results, legible on light and dark backgrounds.

use crate::cluster::sim::Findings;

/// Size and margins of one chart.
const WIDTH: f64 = 300.0;
const HEIGHT: f64 = 180.0;
const LEFT: f64 = 62.0;
const TOP: f64 = 44.0;
const PANEL: f64 = WIDTH + LEFT + 24.0;

/// Colours that are safe for red-green colour blindness (Okabe and Ito, 2008).
const COLOURS: [&str; 5] = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#8b949e"];

/// One line chart.
struct Diagram<'a> {
    title: &'a str,
    across: &'a str,
    /// One series per run.
    lines: Vec<Vec<(f64, f64)>>,
    /// Suffix of the y-axis labels.
    unit: &'a str,
}

/// The plotted data of a simulated or measured run. See [`Findings`] for the fields.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "documented in Findings")]
pub struct PlottedRun<'a> {
    /// The legend label.
    pub name: &'a str,
    pub interval_seconds: f64,
    pub seconds: f64,
    pub ages: &'a [f64],
    pub bytes: &'a [f64],
    pub crash_seconds: Option<f64>,
    pub offered: &'a [(f64, f64)],
}

impl<'a> From<&'a Findings> for PlottedRun<'a> {
    fn from(found: &'a Findings) -> Self {
        let Findings { system, interval_seconds, seconds, ages, bytes, crash_seconds, offered, .. } = found;
        Self {
            name: system.name(),
            interval_seconds: *interval_seconds,
            seconds: *seconds,
            ages,
            bytes,
            crash_seconds: *crash_seconds,
            offered,
        }
    }
}

/// Draws three charts: data age, traffic and crash detection.
#[must_use]
pub fn runs(found: &[PlottedRun<'_>]) -> String {
    let ages = |one: &PlottedRun<'_>| {
        let mut sum = 0.0;
        let tenths = one.ages.iter().enumerate().map(|(place, share)| {
            sum += 100.0 * share;
            ((place + 1) as f64 * 0.1 * one.interval_seconds, sum)
        });
        [(0.0, 0.0)].into_iter().chain(tenths).collect()
    };
    let bytes = |one: &PlottedRun<'_>| {
        let step = one.seconds / one.bytes.len().max(1) as f64 / 60.0;
        one.bytes.iter().enumerate().map(|(place, bytes)| ((place + 1) as f64 * step, *bytes)).collect()
    };
    // Scale to the systems that detect the crash, or the others would compress their curves.
    let noticed = found.iter().filter_map(|one| one.crash_seconds).fold(0.0, f64::max);
    let until = if noticed > 0.0 { 1.2 * noticed } else { f64::INFINITY };
    let offered = |one: &PlottedRun<'_>| {
        let shown = one.offered.iter().take_while(|(seconds, _)| *seconds <= until);
        shown.map(|(seconds, share)| (*seconds, 100.0 * share)).collect()
    };
    let diagrams = [
        Diagram {
            title: "age of metrics, cumulative",
            across: "seconds",
            lines: found.iter().map(ages).collect(),
            unit: " %",
        },
        Diagram {
            title: "bytes sent per host and second",
            across: "minutes",
            lines: found.iter().map(bytes).collect(),
            unit: " B",
        },
        Diagram {
            title: "peers still listing a crashed host",
            across: "seconds",
            lines: found.iter().map(offered).collect(),
            unit: " %",
        },
    ];
    let names: String = found
        .iter()
        .zip(COLOURS.iter().cycle())
        .enumerate()
        .map(|(place, (one, colour))| {
            let (x, name) = (LEFT + 110.0 * place as f64, one.name);
            format!("<text x=\"{x}\" y=\"18\" fill=\"{colour}\">{name}</text>\n")
        })
        .collect();
    let parts: String =
        diagrams.iter().enumerate().map(|(place, diagram)| draw(diagram, place as f64 * PANEL)).collect();
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {} {}\" font-family=\"sans-serif\" font-size=\"12\">\n\
         <g fill=\"#6e7781\">\n{names}{parts}</g></svg>\n",
        3.0 * PANEL,
        TOP + HEIGHT + 40.0
    )
}

fn draw(diagram: &Diagram<'_>, left: f64) -> String {
    let points = || diagram.lines.iter().flatten();
    let most = |of: fn(&(f64, f64)) -> f64| points().map(of).fold(0.0, f64::max);
    let (across, up) = (round_up(most(|point| point.0)), round_up(most(|point| point.1)));
    let x = |value: f64| left + LEFT + WIDTH * value / across;
    let y = |value: f64| TOP + HEIGHT * (1.0 - value / up);
    let text = |x: f64, y: f64, anchor: &str, text: &str| {
        format!("<text x=\"{x:.0}\" y=\"{y:.0}\" text-anchor=\"{anchor}\">{text}</text>\n")
    };
    let (bottom, right) = (TOP + HEIGHT, left + LEFT + WIDTH);
    let mut svg = format!(
        "<path fill=\"none\" stroke=\"#8b949e\" d=\"M{:.0} {TOP:.0} V{bottom:.0} H{right:.0}\"/>\n",
        left + LEFT
    );
    svg += &text(left + LEFT, TOP - 8.0, "start", diagram.title);
    for part in [0.0, 0.5, 1.0] {
        svg += &text(left + LEFT - 6.0, y(up * part) + 4.0, "end", &format!("{}{}", up * part, diagram.unit));
        svg += &text(x(across * part), bottom + 16.0, "middle", &format!("{}", across * part));
    }
    svg += &text(left + LEFT + WIDTH / 4.0, bottom + 32.0, "middle", diagram.across);
    for (line, colour) in diagram.lines.iter().zip(COLOURS.iter().cycle()).filter(|(line, _)| !line.is_empty()) {
        let path: Vec<String> = line.iter().map(|(across, up)| format!("{:.1},{:.1}", x(*across), y(*up))).collect();
        svg += &format!(
            "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.5\" points=\"{}\"/>\n",
            path.join(" ")
        );
    }
    svg
}

/// Rounds up to an axis limit, tolerating floating-point error.
fn round_up(value: f64) -> f64 {
    let mut power = 1.0;
    while value > 10.01 * power {
        power *= 10.0;
    }
    let steps = [1.0, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0];
    steps.into_iter().map(|step| step * power).find(|step| value <= step * 1.001).unwrap_or(10.0 * power)
}
