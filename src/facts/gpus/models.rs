//! Encodes the model name and memory size of each GPU in the host metadata. A *slot* is a GPU's position in the host's
//! list.
//!
//! The names are sent in a short form. The full names follow only if the short form lost something. There are two
//! forms because the short one is a released format, which has no room for long names and no field for the vendor.
//!
//! Readers of the short form recognise the vendor and MIG instances (partitions of a card) by *markers* in a name, such as
//! `Radeon` or `MIG`. Shortening therefore keeps the markers.

use super::{GPUS_MAX, Gpu, GpuVendor};
use crate::model::OptionalFacts;

pub(super) const SHORT_NAMES_FACT_NUMBER: u32 = 23;
pub(super) const FULL_NAMES_FACT_NUMBER: u32 = 31;

const SHORT_NAMES_BYTES_MAX: usize = 56;

/// Enough for 16 instances of seven different MIG profiles.
const FULL_NAMES_BYTES_MAX: usize = 136;

/// An entry is a tag byte, MiB (4 bytes), the name's length, and then the name. Each form uses the tag differently.
const ENTRY_HEADER_LEN: usize = 6;

/// The size of NVML's name buffer.
const NAME_LEN_MAX: usize = 96;

const MIG_MARKER: &str = " MIG ";
const VENDOR_PREFIXES: [(&str, GpuVendor); 5] = [
    ("Instinct", GpuVendor::Amd),
    ("Radeon", GpuVendor::Amd),
    ("AMD", GpuVendor::Amd),
    ("FirePro", GpuVendor::Amd),
    ("Intel", GpuVendor::Intel),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Model {
    name: String,
    /// Zero if unknown.
    memory_mib: u32,
}

impl Model {
    /// The model of `gpu`, with any marker that its name lacks.
    fn from_gpu(gpu: &Gpu) -> Self {
        let name = gpu.model.bytes().filter(is_printable).take(NAME_LEN_MAX).map(char::from).collect();
        let memory_mib = gpu.memory_total_bytes.and_then(|bytes| u32::try_from(bytes >> 20).ok()).unwrap_or(0);
        Self { name, memory_mib }.with_vendor_and_mig_markers(gpu.vendor, gpu.mig)
    }

    fn with_vendor_and_mig_markers(mut self, vendor: GpuVendor, mig: bool) -> Self {
        if vendor != GpuVendor::Nvidia && self.vendor() != vendor {
            self.name = format!("{} {}", vendor.as_str(), self.name);
        }
        if mig && !self.is_mig() {
            self.name += MIG_MARKER;
        }
        self
    }

    fn vendor(&self) -> GpuVendor {
        let found = VENDOR_PREFIXES.iter().find(|(prefix, _)| self.name.starts_with(prefix));
        found.map_or(GpuVendor::Nvidia, |(_, vendor)| *vendor)
    }

    fn is_mig(&self) -> bool {
        self.name.contains(MIG_MARKER)
    }

    /// The length to which the name can shrink without losing its marker.
    fn min_name_len(&self) -> usize {
        let prefix = VENDOR_PREFIXES.iter().find(|(prefix, _)| self.name.starts_with(prefix));
        prefix.map_or(0, |(prefix, _)| prefix.len()) + if self.is_mig() { MIG_MARKER.len() } else { 0 }
    }

    /// Removes the last character that is not part of the MIG marker.
    fn drop_last_name_char(&mut self) {
        let end = self.name.trim_suffix(MIG_MARKER).len();
        self.name.remove(end - 1);
    }

    /// Merges two models of one vendor into one that overstates neither: the common start of their names, and the
    /// smaller memory.
    fn merge_with_model(&self, other: &Self) -> Self {
        let name = self.name[..common_prefix_len(&self.name, &other.name)].to_owned();
        Self { name, memory_mib: self.memory_mib.min(other.memory_mib) }
            .with_vendor_and_mig_markers(self.vendor(), self.is_mig() || other.is_mig())
    }
}

fn is_printable(byte: &u8) -> bool {
    (b' '..=b'~').contains(byte)
}

fn common_prefix_len(a: &str, b: &str) -> usize {
    a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count()
}

pub(super) fn write(gpus: &[Gpu], metadata: &mut OptionalFacts) {
    let models: Vec<Model> = gpus.iter().map(Model::from_gpu).collect();
    let short = write_short_names(&models);
    let full_names = write_full_names(&models);
    metadata.put(SHORT_NAMES_FACT_NUMBER, &short);
    if read_short_names(&short) != Some(models) && full_names.len() <= FULL_NAMES_BYTES_MAX {
        metadata.put(FULL_NAMES_FACT_NUMBER, &full_names);
    }
}

/// One GPU per slot, with the vendor and MIG flag that its name implies.
pub(super) fn read(metadata: &OptionalFacts) -> Option<Vec<Gpu>> {
    let short = read_short_names(metadata.get(SHORT_NAMES_FACT_NUMBER)?)?;
    let full_names = metadata
        .get(FULL_NAMES_FACT_NUMBER)
        .and_then(read_full_names)
        .filter(|full_names| full_names.len() == short.len());

    let gpu = |model: Model| Gpu {
        vendor: model.vendor(),
        mig: model.is_mig(),
        memory_total_bytes: (model.memory_mib > 0).then_some(u64::from(model.memory_mib) << 20),
        model: model.name,
        ..Gpu::default()
    };
    Some(full_names.unwrap_or(short).into_iter().map(gpu).collect())
}

pub(super) fn slot_count(metadata: &OptionalFacts) -> Option<usize> {
    let mut rest = metadata.get(SHORT_NAMES_FACT_NUMBER)?;
    let mut slots = 0;
    while let Some(([count, .., len], remainder)) = rest.split_first_chunk::<ENTRY_HEADER_LEN>() {
        slots += usize::from(*count);
        rest = remainder.get(usize::from(*len)..)?;
    }
    (slots <= GPUS_MAX).then_some(slots)
}

/// Writes one entry per run of equal models. The tag is the run's length, so eight equal cards take one entry.
fn write_short_names(models: &[Model]) -> Vec<u8> {
    let mut runs: Vec<(usize, Model)> = models.chunk_by(Model::eq).map(|run| (run.len(), run[0].clone())).collect();
    // While even the markers alone would not fit, merge the two neighbours of one vendor that are closest in memory.
    while runs.iter().map(|(_, model)| ENTRY_HEADER_LEN + model.min_name_len()).sum::<usize>() > SHORT_NAMES_BYTES_MAX {
        let mergeable_indices = (1..runs.len()).filter(|index| runs[index - 1].1.vendor() == runs[*index].1.vendor());
        match mergeable_indices.min_by_key(|index| runs[index - 1].1.memory_mib.abs_diff(runs[*index].1.memory_mib)) {
            Some(index) => {
                let (count, model) = runs.remove(index);
                runs[index - 1] = (runs[index - 1].0 + count, runs[index - 1].1.merge_with_model(&model));
            }
            // The sensor groups GPUs by vendor, so its readings never get here.
            None => {
                runs.pop();
            }
        }
    }

    while runs.iter().map(|(_, model)| ENTRY_HEADER_LEN + model.name.len()).sum::<usize>() > SHORT_NAMES_BYTES_MAX {
        let entry_to_truncate = runs.iter_mut().max_by_key(|(_, model)| model.name.len() - model.min_name_len());
        entry_to_truncate.expect("an empty list fits").1.drop_last_name_char();
    }

    runs.iter().flat_map(|(count, model)| encode_model_entry(*count, model.memory_mib, &model.name)).collect()
}

pub(super) fn read_short_names(mut bytes: &[u8]) -> Option<Vec<Model>> {
    let mut models = Vec::new();
    while !bytes.is_empty() {
        let (count, model) = decode_model_entry(&mut bytes)?;
        if count == 0 || models.len() + count > GPUS_MAX {
            return None;
        }
        models.extend(std::iter::repeat_n(model, count));
    }
    (!models.is_empty()).then_some(models)
}

/// Writes the slot count, an entry number per slot, and one entry per distinct model. The tag counts the leading
/// characters that are taken from the previous name: after `A100`, `A16` is tag 2 and `6`.
fn write_full_names(models: &[Model]) -> Vec<u8> {
    let mut distinct_models: Vec<&Model> = Vec::new();
    let mut bytes = vec![models.len() as u8];
    for model in models {
        let number = distinct_models.iter().position(|known| *known == model).unwrap_or(distinct_models.len());
        if number == distinct_models.len() {
            distinct_models.push(model);
        }
        bytes.push(number as u8);
    }

    let mut previous = "";
    for model in distinct_models {
        let shared_prefix_len = common_prefix_len(previous, &model.name);
        bytes.extend(encode_model_entry(shared_prefix_len, model.memory_mib, &model.name[shared_prefix_len..]));
        previous = &model.name;
    }
    bytes
}

pub(super) fn read_full_names(bytes: &[u8]) -> Option<Vec<Model>> {
    let (slots, rest) = bytes.split_first().filter(|(slots, _)| usize::from(**slots) <= GPUS_MAX)?;
    let (numbers, mut rest) = rest.split_at_checked(usize::from(*slots))?;

    let mut distinct_models: Vec<Model> = Vec::new();
    while !rest.is_empty() {
        let (shared_prefix_len, mut model) = decode_model_entry(&mut rest)?;
        model.name.insert_str(0, distinct_models.last().map_or("", |last| &last.name).get(..shared_prefix_len)?);
        distinct_models.push(model);
    }
    numbers.iter().map(|number| distinct_models.get(usize::from(*number)).cloned()).collect()
}

fn encode_model_entry(tag: usize, memory_mib: u32, name: &str) -> Vec<u8> {
    [&[tag as u8], &memory_mib.to_be_bytes()[..], &[name.len() as u8], name.as_bytes()].concat()
}

fn decode_model_entry(bytes: &mut &[u8]) -> Option<(usize, Model)> {
    let (&[tag, a, b, c, d, len], rest) = bytes.split_first_chunk::<ENTRY_HEADER_LEN>()?;
    let (name, rest) = rest.split_at_checked(len.into()).filter(|(name, _)| name.iter().all(is_printable))?;
    *bytes = rest;
    Some((
        tag.into(),
        Model { name: str::from_utf8(name).ok()?.to_owned(), memory_mib: u32::from_be_bytes([a, b, c, d]) },
    ))
}
