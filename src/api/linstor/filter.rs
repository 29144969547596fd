//! LINSTOR's `select_filter`: placement constraints. Each is applied, ignored with a warning, or refused.

use holdfast_model::{
    refusal::quote,
    values::{
        labels::Spread,
        names::{LabelName, PoolName},
    },
};
use holdfast_tree::inventory::Inventory;

use super::{
    body::Field,
    failure::{Code, Failure, LAG, Result, all},
    names::{Find, label_of},
};

const APPLIED: &str = "place_count additional_place_count node_name_list storage_pool storage_pool_list \
                       storage_pool_diskless_list replicas_on_different x_replicas_on_different_map replicas_on_same \
                       layer_stack";
/// These do not decide which copies can fail together.
const IGNORED: &str = "provider_list diskless_on_remaining diskless_type overprovision port_count";
const UNSUPPORTED: &str = "not_place_with_rsc not_place_with_rsc_regex";

#[derive(Default)]
pub struct Filter {
    pub count: Option<u8>,
    pub additional: Option<u8>,
    /// The boxes that may get the new copies; empty for all.
    pub nodes: Vec<String>,
    pub pool: Option<String>,
    pub spread: Option<Spread>,
    /// The property that `spread` stands for.
    pub spread_key: String,
    pub names_layers: bool,
    /// The entry of `replicas_on_same`; empty to delete it.
    pub same: Option<String>,
    /// What cannot be applied, for [`Filter::check`].
    refusal: Option<Failure>,
}

impl Filter {
    /// Fails only for malformed input: the caller has to [`check`](Self::check) it.
    pub fn read(body: Field<'_>) -> Result<Self> {
        let filter = body.get("select_filter").object(&format!("{APPLIED} {IGNORED} {UNSUPPORTED}"), "")?;
        let (different, same) = (filter.get("replicas_on_different"), filter.get("replicas_on_same"));
        let (mut keys, rules) = (different.names()?, same.names()?);
        let counted = filter.get("x_replicas_on_different_map").map()?.into_iter();
        keys.extend(counted.map(|(key, most)| if most == "1" { key } else { format!("{key}={most}") }));
        let names_spread = different.is_present() || !keys.is_empty();
        // Copies are always on different boxes.
        keys.retain(|key| !key.ends_with("kubernetes.io/hostname") && !key.ends_with("linbit.com/hostname"));
        keys.dedup();
        let (spread_key, rule) = (keys.join(" "), rules.join(" "));
        let spread = match label_of(&spread_key) {
            Some(label) => Ok(Spread::parse(label.as_str())?),
            None if keys.is_empty() => Ok(Spread::default()),
            None => Err(cannot(&spread_key, "keeps one copy for each value of a key like Aux/rack")),
        };
        let refusal = all([
            filter.get("layer_stack").check_layers(),
            filter.check_empty(UNSUPPORTED),
            spread.clone().map(drop),
        ]);
        let first_pool = filter.get("storage_pool_list").names()?.into_iter().next();
        Ok(Self {
            count: count(filter.get("place_count"))?,
            additional: count(filter.get("additional_place_count"))?,
            nodes: filter.get("node_name_list").names()?,
            pool: first_pool.or(filter.get("storage_pool").name()?),
            spread: spread.ok().filter(|_| names_spread),
            spread_key,
            names_layers: !filter.get("layer_stack").names()?.is_empty(),
            same: same.is_present().then_some(rule),
            refusal: refusal.err(),
        })
    }

    /// Names all that this cluster cannot apply.
    pub fn check(&self, seen: &Inventory) -> Result<()> {
        let is_set = |label: &LabelName, key: &str| {
            let text = format!(
                "no box has the label {label}, which {} needs: echo {label}=VALUE > /cluster/nodes/BOX/labels",
                quote(key)
            );
            let is_set = seen.boxes.iter().any(|it| it.labels.get(label).is_some());
            if is_set { Ok(()) } else { Err(Code::InvalidRequest.because(text).after(LAG)) }
        };
        let rule = self.same.as_deref().filter(|rule| !rule.is_empty());
        all([
            self.refusal.clone().map_or(Ok(()), Err),
            self.pool(seen).map(drop),
            self.spread.as_ref().and_then(Spread::label).map_or(Ok(()), |it| is_set(it, &self.spread_key)),
            rule.map_or(Ok(()), |rule| is_set(&same_label(rule)?.0, rule)),
        ])
    }

    /// For a filter that is stored and applied later.
    pub fn check_lasting(&self) -> Result<()> {
        if self.nodes.is_empty() && self.additional.is_none() {
            return Ok(());
        }
        let text = "holdfast does not store \"node_name_list\" or \"additional_place_count\": send them with autoplace";
        Err(Code::InvalidRequest.because(text))
    }

    pub fn pool(&self, seen: &Inventory) -> Result<Option<PoolName>> {
        self.pool.as_ref().map(|name| seen.pool(name).cloned()).transpose()
    }

    pub fn allows(&self, node: &str) -> bool {
        self.nodes.is_empty() || self.nodes.iter().any(|name| name.eq_ignore_ascii_case(node))
    }
}

fn cannot(input: &str, rule: &str) -> Failure {
    Code::InvalidRequest
        .because(format!("{} cannot be applied: holdfast {rule}; name just one", quote(input)))
}

/// The label in `Aux/zone` or `Aux/zone=a`, and the value if there is one.
pub fn same_label(rule: &str) -> Result<(LabelName, Option<&str>)> {
    let (key, value) = rule.split_once('=').map_or((rule, None), |(key, value)| (key, Some(value)));
    let label = label_of(key).filter(|_| value.is_none_or(|it| LabelName::new(it).is_ok()));
    Ok((
        label.ok_or_else(|| cannot(rule, "keeps copies together by a key like Aux/zone or Aux/zone=a"))?,
        value,
    ))
}

/// What a body or its filter asks for without effect.
pub fn warnings(body: Field<'_>) -> Vec<String> {
    let mut all = Vec::new();
    for part in [body, body.get("select_filter")] {
        let ignored = IGNORED.split(' ').filter(|name| !part.get(name).is_empty());
        all.extend(ignored.map(|name| format!("\"{name}\" has no effect in holdfast.")));
        for layers in ["layer_list", "layer_stack"].into_iter().flat_map(|name| part.get(name).layers()) {
            if !matches!(layers.to_ascii_lowercase().as_str(), "" | "drbd" | "drbd,storage") {
                all.push(format!(
                    "The layers {} have no effect: holdfast always uses drbd,storage.",
                    quote(&layers)
                ));
            }
        }
        if let Ok([first, _, ..]) = part.get("storage_pool_list").names().as_deref() {
            all.push(format!("Only the first pool, {}, is used.", quote(first)));
        }
    }
    all
}

/// 0 means that it is not set.
fn count(field: Field<'_>) -> Result<Option<u8>> {
    let invalid = |n| {
        Code::InvalidPlaceCount
            .because(format!("\"{n}\" is not a number of copies: give a small positive number, such as 2"))
    };
    field.number()?.filter(|n| *n != 0).map(|n| u8::try_from(n).map_err(|_| invalid(n))).transpose()
}
