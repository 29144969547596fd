//! LINSTOR's `select_filter`: placement constraints. Each is applied or refused.

use super::{
    body::Field,
    failure::{Code, Failure, Result},
    names::{Find, label_of},
};
use crate::{
    core::model::{
        refusal::quote,
        values::{labels::Spread, names::PoolName},
    },
    tree::inventory::Inventory,
};

const KNOWN: &str = "place_count additional_place_count node_name_list storage_pool storage_pool_list \
                     storage_pool_diskless_list replicas_on_different layer_stack";
const UNSUPPORTED: &str = "not_place_with_rsc not_place_with_rsc_regex replicas_on_same x_replicas_on_different_map \
                           provider_list diskless_on_remaining diskless_type overprovision port_count";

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
}

impl Filter {
    pub fn read(body: Field<'_>) -> Result<Self> {
        let filter = body.get("select_filter").object(KNOWN, UNSUPPORTED)?;
        filter.get("layer_stack").check_layers()?;
        let different = filter.get("replicas_on_different");
        let key = only(different, "spreads copies over one property")?;
        let spread = match &key {
            Some(key) => {
                let label =
                    label_of(key).ok_or_else(|| cannot(key, "spreads copies over a key like Aux/rack"))?;
                Some(Spread::parse(label.as_str())?)
            }
            None => different.is_present().then(Spread::default),
        };
        Ok(Self {
            count: count(filter.get("place_count"))?,
            additional: count(filter.get("additional_place_count"))?,
            nodes: filter.get("node_name_list").names()?,
            pool: only(filter.get("storage_pool_list"), "keeps a volume in one pool")?
                .or(filter.get("storage_pool").name()?),
            spread,
            spread_key: key.unwrap_or_default(),
            names_layers: !filter.get("layer_stack").names()?.is_empty(),
        })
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

fn only(list: Field<'_>, rule: &str) -> Result<Option<String>> {
    let mut names = list.names()?;
    if names.len() > 1 { Err(cannot(&names.join(" "), rule)) } else { Ok(names.pop()) }
}

/// 0 means that it is not set.
fn count(field: Field<'_>) -> Result<Option<u8>> {
    let invalid = |n| {
        Code::InvalidPlaceCount
            .because(format!("\"{n}\" is not a number of copies: give a small positive number, such as 2"))
    };
    field.number()?.filter(|n| *n != 0).map(|n| u8::try_from(n).map_err(|_| invalid(n))).transpose()
}
