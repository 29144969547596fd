//! A plan as `holdfast balance` prints it.

use holdfast_core::status::columns;
use holdfast_model::{
    layout::{EVEN, POINT, Usage},
    values::size::Size,
};

use super::plan::Plan;

/// All plans, without a last newline.
pub(super) fn of(plans: &[Plan]) -> String {
    let parts = Vec::from_iter(plans.iter().filter(|it| !it.boxes.is_empty()).map(|it| lines(it).join("\n")));
    if parts.is_empty() { "no active box has a pool: nothing to move".to_owned() } else { parts.join("\n\n") }
}

fn lines(plan: &Plan) -> Vec<String> {
    let row = |cells: [&str; 4]| Vec::from(cells.map(str::to_owned));
    let percent = |usage: &Usage| format!("{}%", (usage.share() + POINT / 2) / POINT);
    let boxes = plan
        .boxes
        .iter()
        .map(|(name, before, after)| row([&plan.pool, name, &percent(before), &percent(after)]));
    let mut lines =
        columns(&Vec::from_iter([row(["POOL", "BOX", "USED", "AFTER"])].into_iter().chain(boxes)));

    if !plan.moves.is_empty() {
        let moves = plan.moves.iter().map(|it| row([&it.volume, &it.from, &it.to, &it.bytes.about()]));
        lines.push(String::new());
        lines.extend(columns(&Vec::from_iter(
            [row(["VOLUME", "FROM", "TO", "TO COPY"])].into_iter().chain(moves),
        )));
    }
    lines.push(summary(plan));
    lines
}

fn summary(plan: &Plan) -> String {
    let bytes = plan.moves.iter().map(|it| it.bytes).fold(Size(0), Size::plus).about();
    let about = if plan.is_thin { "about " } else { "" };
    let moves = match plan.moves.len() {
        0 => "nothing to move".to_owned(),
        1 => format!("1 move, {about}{bytes} to copy"),
        count => format!("{count} moves, {about}{bytes} to copy"),
    };

    let rest = if plan.difference() > EVEN {
        "; it stays uneven, since the other copies are too large, in use, or bound by place, spread or a thick snapshot"
    } else {
        ""
    };
    format!("pool {}: {moves}{rest}", plan.pool)
}
