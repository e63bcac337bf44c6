//! SVG 1.1 charts of simulation results, legible on light and dark backgrounds.

use crate::sim::SimulationResults;

/// Size and margins of one chart.
const CHART_WIDTH: f64 = 300.0;
const CHART_HEIGHT: f64 = 180.0;
const LEFT_MARGIN: f64 = 62.0;
const TOP_MARGIN: f64 = 44.0;
const PANEL_WIDTH: f64 = CHART_WIDTH + LEFT_MARGIN + 24.0;

/// Colours that are safe for red-green colour blindness (Okabe and Ito, 2008).
const COLOURS: [&str; 5] = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#8b949e"];

/// One line chart.
struct Chart<'a> {
    title: &'a str,
    x_label: &'a str,
    /// One series per run.
    series: Vec<Vec<(f64, f64)>>,
    /// Suffix of the y-axis labels.
    unit: &'a str,
}

/// The plotted data of a simulated or measured run. See [`SimulationResults`] for the fields.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "documented in SimulationResults")]
pub struct PlottedRun<'a> {
    /// The legend label.
    pub name: &'a str,
    pub interval_seconds: f64,
    pub seconds: f64,
    pub ages: &'a [f64],
    pub bytes: &'a [f64],
    pub crash_detection_seconds: Option<f64>,
    pub detection_curve: &'a [(f64, f64)],
}

impl<'a> From<&'a SimulationResults> for PlottedRun<'a> {
    fn from(results: &'a SimulationResults) -> Self {
        let SimulationResults {
            system,
            interval_seconds,
            seconds,
            ages,
            bytes,
            crash_seconds: crash_detection_seconds,
            offered: detection_curve,
            ..
        } = results;
        Self {
            name: system.name(),
            interval_seconds: *interval_seconds,
            seconds: *seconds,
            ages,
            bytes,
            crash_detection_seconds: *crash_detection_seconds,
            detection_curve,
        }
    }
}

/// Draws three charts: data age, traffic and crash detection.
#[must_use]
pub fn render_svg(runs: &[PlottedRun<'_>]) -> String {
    // `ages` is a histogram whose buckets are a tenth of the report interval wide. Each point is the end of a bucket in
    // seconds, and the percentage of ages up to there.
    let ages = |run: &PlottedRun<'_>| {
        let mut sum = 0.0;
        let points = run.ages.iter().enumerate().map(|(index, share)| {
            sum += 100.0 * share;
            ((index + 1) as f64 * 0.1 * run.interval_seconds, sum)
        });
        [(0.0, 0.0)].into_iter().chain(points).collect()
    };
    // `bytes` has one rate for each of the run's equal steps, and `step` is their length in minutes.
    let bytes = |run: &PlottedRun<'_>| {
        let step = run.seconds / run.bytes.len().max(1) as f64 / 60.0;
        run.bytes.iter().enumerate().map(|(index, bytes)| ((index + 1) as f64 * step, *bytes)).collect()
    };

    // Scale to the systems that detect the crash, or the others would compress their curves.
    let slowest_detection = runs.iter().filter_map(|run| run.crash_detection_seconds).fold(0.0, f64::max);
    let x_limit = if slowest_detection > 0.0 { 1.2 * slowest_detection } else { f64::INFINITY };
    let detection_curve = |run: &PlottedRun<'_>| {
        let points = run.detection_curve.iter().take_while(|(seconds, _)| *seconds <= x_limit);
        points.map(|(seconds, share)| (*seconds, 100.0 * share)).collect()
    };

    let charts = [
        Chart {
            title: "age of metrics, cumulative",
            x_label: "seconds",
            series: runs.iter().map(ages).collect(),
            unit: " %",
        },
        Chart {
            title: "bytes sent per host and second",
            x_label: "minutes",
            series: runs.iter().map(bytes).collect(),
            unit: " B",
        },
        Chart {
            title: "peers still listing a crashed host",
            x_label: "seconds",
            series: runs.iter().map(detection_curve).collect(),
            unit: " %",
        },
    ];

    let legend: String = runs
        .iter()
        .zip(COLOURS.iter().cycle())
        .enumerate()
        .map(|(index, (run, colour))| {
            let x = LEFT_MARGIN + 110.0 * index as f64;
            let name = run.name;
            format!("<text x=\"{x}\" y=\"18\" fill=\"{colour}\">{name}</text>\n")
        })
        .collect();
    let panels: String =
        charts.iter().enumerate().map(|(index, chart)| render_chart(chart, index as f64 * PANEL_WIDTH)).collect();

    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {} {}\" font-family=\"sans-serif\" font-size=\"12\">\n\
         <g fill=\"#6e7781\">\n{legend}{panels}</g></svg>\n",
        3.0 * PANEL_WIDTH,
        TOP_MARGIN + CHART_HEIGHT + 40.0
    )
}

fn render_chart(chart: &Chart<'_>, left: f64) -> String {
    let points = || chart.series.iter().flatten();
    let max_coordinate = |coordinate: fn(&(f64, f64)) -> f64| points().map(coordinate).fold(0.0, f64::max);
    let x_max = round_up_axis_limit(max_coordinate(|point| point.0));
    let y_max = round_up_axis_limit(max_coordinate(|point| point.1));

    let x = |value: f64| left + LEFT_MARGIN + CHART_WIDTH * value / x_max;
    let y = |value: f64| TOP_MARGIN + CHART_HEIGHT * (1.0 - value / y_max);
    let text = |x: f64, y: f64, anchor: &str, text: &str| {
        format!("<text x=\"{x:.0}\" y=\"{y:.0}\" text-anchor=\"{anchor}\">{text}</text>\n")
    };

    let bottom = TOP_MARGIN + CHART_HEIGHT;
    let right = left + LEFT_MARGIN + CHART_WIDTH;
    let mut svg = format!(
        "<path fill=\"none\" stroke=\"#8b949e\" d=\"M{:.0} {TOP_MARGIN:.0} V{bottom:.0} H{right:.0}\"/>\n",
        left + LEFT_MARGIN
    );
    svg += &text(left + LEFT_MARGIN, TOP_MARGIN - 8.0, "start", chart.title);

    for fraction in [0.0, 0.5, 1.0] {
        svg += &text(
            left + LEFT_MARGIN - 6.0,
            y(y_max * fraction) + 4.0,
            "end",
            &format!("{}{}", y_max * fraction, chart.unit),
        );
        svg += &text(x(x_max * fraction), bottom + 16.0, "middle", &format!("{}", x_max * fraction));
    }
    svg += &text(left + LEFT_MARGIN + CHART_WIDTH / 4.0, bottom + 32.0, "middle", chart.x_label);

    for (line, colour) in chart.series.iter().zip(COLOURS.iter().cycle()).filter(|(line, _)| !line.is_empty()) {
        let path: Vec<String> =
            line.iter().map(|(x_value, y_value)| format!("{:.1},{:.1}", x(*x_value), y(*y_value))).collect();
        svg += &format!(
            "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.5\" points=\"{}\"/>\n",
            path.join(" ")
        );
    }
    svg
}

/// Rounds up to an axis limit, tolerating floating-point error.
fn round_up_axis_limit(value: f64) -> f64 {
    let mut power = 1.0;
    while value > 10.01 * power {
        power *= 10.0;
    }
    let steps = [1.0, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0];
    steps.into_iter().map(|step| step * power).find(|step| value <= step * 1.001).unwrap_or(10.0 * power)
}
