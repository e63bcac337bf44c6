//! A small deterministic mutator that produces almost valid inputs, for reproducible runs on the stable toolchain.

/// The maximum input length. Datagrams, requests and settings files are shorter.
const MAX_INPUT_LEN: usize = 4_096;

/// The most mutations per input. A single one finds bugs most easily, and several get past checks that stop one.
const MAX_MUTATIONS: usize = 6;

/// Numbers at protocol limits and integer boundaries.
const BOUNDARY_VALUES: [u64; 24] = [
    0,
    1,
    2,
    7,
    8,
    23,
    24,
    63,
    64,
    127,
    128,
    255,
    256,
    300,
    1_023,
    1_368,
    4_096,
    32_767,
    65_534,
    65_535,
    0x7fff_ffff,
    0xffff_ffff,
    0x7fff_ffff_ffff_ffff,
    u64::MAX,
];

/// Byte strings that are significant in some format: CBOR heads and tokens of the text files.
const DICTIONARY: [&[u8]; 34] = [
    b"\x80",
    b"\x82\x01\x00",
    b"\x9f\xff",
    b"\xa0",
    b"\xc0",
    b"\xf4",
    b"\xf5",
    b"\xf6",
    b"\xf9\x7e\x00",
    b"\xfb\x7f\xf8\x00\x00\x00\x00\x00\x00",
    b"\x18\x17",
    b"\x1b\xff\xff\xff\xff\xff\xff\xff\xff",
    b"\x46\xc0\x00\x02\x01\x00\x00",
    b"\x44\xff\xff\xff\xff",
    b"\x5b\xff\xff\xff\xff\xff\xff\xff\xff",
    b"\x81\x81\x81\x81\x81\x81\x80",
    b"PM\x01",
    b"-oProxyCommand=x",
    b"\x1b[31m",
    "\u{202e}".as_bytes(),
    b"\xff\xfe",
    b"\0",
    b"\n",
    b"\r\n",
    b"# ",
    b"= ",
    b"\"\"\"",
    b"nan",
    b"-1",
    b"1e400",
    b"99999999999999999999",
    b" kB\n",
    b"0-4294967295,",
    b"256.256.256",
];

/// A SplitMix64 generator and the corpus that it mutates.
#[derive(Debug)]
pub struct Mutator<'a> {
    state: u64,
    corpus: &'a [Vec<u8>],
}

impl<'a> Mutator<'a> {
    /// The same seed gives the same sequence of inputs. `corpus` must not be empty.
    pub fn new(seed: u64, corpus: &'a [Vec<u8>]) -> Self {
        Self { state: seed, corpus }
    }

    /// A corpus entry with a few mutations.
    pub fn next_input(&mut self) -> Vec<u8> {
        let mut input = self.pick(self.corpus).clone();
        for _ in 0..=self.number_below(MAX_MUTATIONS) {
            self.mutate(&mut input);
        }
        input.truncate(MAX_INPUT_LEN);
        input
    }

    fn mutate(&mut self, input: &mut Vec<u8>) {
        match self.number_below(12) {
            0 | 1 => {
                if let Some(index) = self.random_index(input) {
                    input[index] ^= 1 << self.number_below(8);
                }
            }
            2 => {
                if let Some(index) = self.random_index(input) {
                    input[index] = self.next_u64() as u8;
                }
            }
            3 => {
                if let Some(index) = self.random_index(input) {
                    input[index] = input[index].wrapping_add([1, 255, 2, 254][self.number_below(4)]);
                }
            }
            4 => input.truncate(self.number_below(input.len() + 1)),
            5 => drop(input.drain(self.random_range(input.len()))),
            6 => {
                let repeated = input[self.random_range(input.len())].to_vec();
                self.insert(input, &repeated);
            }
            7 => {
                let other = self.pick(self.corpus);
                let fragment = other[self.random_range(other.len())].to_vec();
                self.insert(input, &fragment);
            }
            8 => {
                // Join the head of this input to the tail of another.
                let other = self.pick(self.corpus);
                input.truncate(self.number_below(input.len() + 1));
                input.extend_from_slice(&other[self.number_below(other.len() + 1)..]);
            }
            9 => {
                let fragment = self.pick(&DICTIONARY).to_vec();
                self.overwrite_or_insert(input, &fragment);
            }
            10 => {
                let bytes = self.pick(&BOUNDARY_VALUES).to_be_bytes();
                let fragment = bytes[8 - [1, 2, 4, 8][self.number_below(4)]..].to_vec();
                self.overwrite_or_insert(input, &fragment);
            }
            _ => {
                // Replace a decimal number with a boundary value.
                let start = self.number_below(input.len() + 1);
                let is_digit = |byte: &u8| byte.is_ascii_digit();
                if let Some(first) = input[start..].iter().position(is_digit).map(|offset| start + offset) {
                    let len = input[first..].iter().take_while(|byte| is_digit(byte)).count();
                    let number = self.pick(&BOUNDARY_VALUES).to_string();
                    input.splice(first..first + len, number.into_bytes());
                }
            }
        }
    }

    fn overwrite_or_insert(&mut self, input: &mut Vec<u8>, fragment: &[u8]) {
        let offset = self.number_below(input.len() + 1);
        if self.number_below(2) == 0 || offset + fragment.len() > input.len() {
            self.insert(input, fragment);
        } else {
            input[offset..offset + fragment.len()].copy_from_slice(fragment);
        }
    }

    fn insert(&mut self, input: &mut Vec<u8>, fragment: &[u8]) {
        let offset = self.number_below(input.len() + 1);
        input.splice(offset..offset, fragment.iter().copied());
    }

    /// A random index into `input`, unless it is empty.
    fn random_index(&mut self, input: &[u8]) -> Option<usize> {
        (!input.is_empty()).then(|| self.number_below(input.len()))
    }

    /// A random range, usually short.
    fn random_range(&mut self, len: usize) -> std::ops::Range<usize> {
        let start = self.number_below(len + 1);
        let longest = if self.number_below(4) == 0 { len } else { 16 };
        let end = start + self.number_below(longest.min(len - start) + 1);
        start..end
    }

    fn pick<'b, T>(&mut self, items: &'b [T]) -> &'b T {
        &items[self.number_below(items.len())]
    }

    fn number_below(&mut self, bound: usize) -> usize {
        ((u128::from(self.next_u64()) * bound as u128) >> 64) as usize
    }

    fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }
}
