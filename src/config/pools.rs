//! `[pool.NAME]`: named host filters.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, de};

use crate::scheduler::placement::Filter;

/// All pools defined in the settings.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Pools(pub BTreeMap<String, Filter>);

impl<'de> Deserialize<'de> for Pools {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Pool {
            r#where: String,
        }

        let pools = BTreeMap::<String, Pool>::deserialize(deserializer)?;
        let parse_pool = |(name, pool): (String, Pool)| {
            let (filter, _) = Filter::parse_lenient(&pool.r#where).map_err(|error| {
                de::Error::custom(format_args!("pool {}: {}", crate::model::parse::excerpt(&name), error.message()))
            })?;
            Ok((name, filter))
        };
        pools.into_iter().map(parse_pool).collect::<Result<_, _>>().map(Self)
    }
}

impl Pools {
    /// Merges two sets of pools. Those defined here override those in `other`.
    #[must_use]
    pub fn or(mut self, other: Self) -> Self {
        for (name, filter) in other.0 {
            self.0.entry(name).or_insert(filter);
        }
        self
    }
}
