//! Schemas that were converted lately, both transports. Bounded by `schemas.cache.size`.

use super::{plan::Plan, tree::Json};
use crate::ConvertError;
use levada_connector_api::Schema;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};

/// Entries looked through; a topic rarely has more schemas at a time, and a longer search costs
/// more than the conversion it saves.
const MOST: usize = 64;

/// Bytes of all kept heads together. The head of a change event with 1,600 columns has about 300 KB.
const HEADS_BYTES: usize = 4 << 20;

/// How often a schema comes before a plan is made for it: that costs about as much as writing so many structs.
const SIGHTS: u32 = 8;

/// What is known of a schema, by its address.
#[derive(Debug)]
enum Sight {
    /// It, or one that was there before, was seen so often.
    Times(u32),
    /// The plan, which keeps the schema and so its address.
    Plan(Arc<Plan>),
}

/// A schema and its JSON.
type Written = (Arc<Schema>, Arc<[u8]>);

/// The first bytes of envelopes, and the schema in them.
type Head = (Box<[u8]>, Arc<Schema>);

#[derive(Debug)]
pub(super) struct SchemaCache {
    size: usize,
    written: Mutex<Vec<Written>>,
    plans: Mutex<BTreeMap<usize, Sight>>,
    most_plans: usize,
    read: Mutex<Vec<(Json, Arc<Schema>)>>,
    heads: Mutex<Vec<Head>>,
}

impl SchemaCache {
    pub(super) fn new(size: usize) -> Self {
        Self {
            size: size.min(MOST),
            written: Mutex::default(),
            plans: Mutex::default(),
            most_plans: size,
            read: Mutex::default(),
            heads: Mutex::default(),
        }
    }

    /// The plan for structs of `schema`, made by `make` once the schema has come often enough to be worth it.
    pub(super) fn plan(&self, schema: &Arc<Schema>, make: impl FnOnce() -> Arc<Plan>) -> Option<Arc<Plan>> {
        if self.most_plans == 0 {
            return None;
        }
        let mut plans = self.plans.lock();
        let address = Arc::as_ptr(schema) as usize;
        let known = plans.len();
        let sight = plans.entry(address).or_insert(Sight::Times(0));
        match sight {
            Sight::Plan(plan) => return Some(Arc::clone(plan)),
            Sight::Times(times) if *times < SIGHTS => *times += 1,
            Sight::Times(_) => {
                let plan = make();
                *sight = Sight::Plan(Arc::clone(&plan));
                // Libraries give each batch schemas of its own.
                plans.retain(|_, sight| !matches!(sight, Sight::Plan(plan) if plan.is_left_over()));
                return Some(plan);
            }
        }
        if known > self.most_plans {
            plans.clear();
        }
        None
    }

    /// Appends the JSON of `schema`, made by `write` when it isn't known.
    pub(super) fn write(
        &self,
        schema: &Arc<Schema>,
        out: &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), ConvertError>,
    ) -> Result<(), ConvertError> {
        {
            let written = self.written.lock();
            if let Some((_, bytes)) = written.iter().find(|(known, _)| Arc::ptr_eq(known, schema)) {
                out.extend_from_slice(bytes);
                return Ok(());
            }
        }
        let start = out.len();
        write(out)?;
        let bytes: Arc<[u8]> = out.get(start..).unwrap_or_default().into();
        put(&mut self.written.lock(), self.size, (schema.clone(), bytes));
        Ok(())
    }

    /// The schema behind its JSON, made by `read` when it isn't known.
    pub(super) fn read(
        &self,
        json: &Json,
        read: impl FnOnce(&Json) -> Result<Option<Arc<Schema>>, ConvertError>,
    ) -> Result<Option<Arc<Schema>>, ConvertError> {
        {
            let known = self.read.lock();
            if let Some((_, schema)) = known.iter().find(|(known, _)| known == json) {
                return Ok(Some(schema.clone()));
            }
        }
        let schema = read(json)?;
        if let Some(schema) = &schema {
            // A copy of the JSON would hold the whole record it is a slice of.
            put(&mut self.read.lock(), self.size, (json.detached(), schema.clone()));
        }
        Ok(schema)
    }

    /// The length of the head that `input` begins with, and the schema in it, when that is known.
    pub(super) fn head(&self, input: &[u8]) -> Option<(usize, Arc<Schema>)> {
        let mut heads = self.heads.lock();
        let found = heads.iter().rposition(|(head, _)| input.starts_with(head))?;
        // The most recently used head comes last, where the next search starts.
        heads[found..].rotate_left(1);
        heads.last().map(|(head, schema)| (head.len(), Arc::clone(schema)))
    }

    /// Keeps the head of an envelope with this schema.
    pub(super) fn keep_head(&self, head: &[u8], schema: &Arc<Schema>) {
        let Some(room) = HEADS_BYTES.checked_sub(head.len()) else { return };
        let mut heads = self.heads.lock();
        while heads.iter().map(|(head, _)| head.len()).sum::<usize>() > room {
            heads.remove(0);
        }
        put(&mut heads, self.size, (head.into(), Arc::clone(schema)));
    }
}

fn put<T>(entries: &mut Vec<T>, size: usize, entry: T) {
    if size == 0 {
        return;
    }
    if entries.len() >= size {
        entries.remove(0);
    }
    entries.push(entry);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::{DecimalFormat, write::Style};
    use levada_connector_api::SchemaType;

    const STYLE: Style = Style { decimal_format: DecimalFormat::Base64, replace_null_with_default: true };

    fn schema() -> Arc<Schema> {
        Arc::new(Schema::structure([("a", Arc::new(Schema::new(SchemaType::Int8)))]))
    }

    fn sights(cache: &SchemaCache, schema: &Arc<Schema>, times: u32) -> Option<Arc<Plan>> {
        (0..times).fold(None, |_, _| cache.plan(schema, || Plan::of(schema, STYLE)))
    }

    #[test]
    fn a_schema_that_comes_often_has_one_plan() {
        let (cache, schema) = (SchemaCache::new(10), schema());
        assert!(sights(&cache, &schema, SIGHTS).is_none());
        let plan = sights(&cache, &schema, 1).unwrap();
        assert!(Arc::ptr_eq(&plan, &sights(&cache, &schema, 1).unwrap()));
    }

    #[test]
    fn the_least_recently_used_heads_make_room() {
        let cache = SchemaCache::new(10);
        let [one, two, three] = [1, 2, 3].map(|byte| vec![byte; HEADS_BYTES / 2]);
        cache.keep_head(&one, &schema());
        cache.keep_head(&two, &schema());
        assert!(cache.head(&one).is_some());
        cache.keep_head(&three, &schema());
        cache.keep_head(&vec![4; HEADS_BYTES + 1], &schema());
        assert_eq!([one, two, three].map(|head| cache.head(&head).is_some()), [true, false, true]);
    }

    #[test]
    fn nothing_is_kept_of_schemas_that_are_gone_or_too_many() {
        assert!(sights(&SchemaCache::new(0), &schema(), 100).is_none());
        let cache = SchemaCache::new(10);
        for _ in 0..1000 {
            sights(&cache, &schema(), SIGHTS + 1);
            assert!(cache.plans.lock().len() <= 12);
        }
        let many: Vec<_> = (0..100).map(|_| schema()).collect();
        for schema in &many {
            sights(&cache, schema, SIGHTS + 1);
        }
        assert!(cache.plans.lock().len() <= 12);
    }
}
