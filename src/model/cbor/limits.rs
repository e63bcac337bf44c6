//! The size and range limits of the gossip and client protocols.

/// Largest UDP payload unless `--max-datagram` says otherwise. Fits the IPv6 minimum MTU of 1280 after all
/// headers, so it is never fragmented; a lost fragment would lose every record in it.
pub const DATAGRAM_LEN_DEFAULT: usize = 1200;

/// The lowest `--max-datagram`: a host's own records in one encrypted datagram, with room for encapsulation. It fits
/// every link that carries IPv6.
pub const DATAGRAM_LEN_MIN: usize = 1000;

/// The highest `--max-datagram`, and the largest datagram that is read: an Ethernet frame with room for tunnels.
pub const DATAGRAM_LEN_MAX: usize = 1400;

/// The encryption overhead: a 16-byte header and a 16-byte tag.
pub const ENCRYPTION_OVERHEAD: usize = 32;

/// Room for a message in the smallest datagram. A test checks that the largest record and the bucket digests fit.
pub const PLAINTEXT_LEN_MIN: usize = DATAGRAM_LEN_MIN - ENCRYPTION_OVERHEAD;

/// Longest plaintext that is decoded. It also bounds every list: no element is shorter than 7 bytes.
pub const PLAINTEXT_LEN_MAX: usize = DATAGRAM_LEN_MAX - ENCRYPTION_OVERHEAD;

/// Maximum size of a report, departure or suspicion, excluding its age: twenty times what a host without optional facts
/// needs. With the largest metadata and all headers it stays within [`ANNOUNCEMENT_LEN_MAX`].
pub const REPORT_LEN_MAX: usize = 240;

/// Maximum size of a metadata record or a record of an unknown kind, excluding its age. The age grows in transit, and
/// whatever one host may send, the next must be able to relay.
pub const METADATA_LEN_MAX: usize = 600;

/// Maximum size of a message with a host's metadata and report, including all headers. It fits the smallest datagram,
/// so peers learn of a new host atomically.
pub const ANNOUNCEMENT_LEN_MAX: usize = 900;

/// The room that a host reserves when it checks the size of its metadata at startup. Cores, memory and uptime may take
/// only one byte each at that point, and need more later.
pub const METADATA_GROWTH_BYTES_MAX: usize = 12;

/// Maximum array nesting in fields added by newer versions. It is ample, and bounds stack use.
pub const NESTING_MAX: usize = 4;

/// Maximum keys in a key file, and so key ids in the metadata: enough for two overlapping rotations.
pub const KEY_IDS_MAX: usize = 4;

/// Maximum length of the software version in the metadata, a little more than "2.10.3-rc.1+0123456789abcdef".
pub const SOFTWARE_VERSION_LEN_MAX: usize = 32;

/// Maximum CPUs per host: eight times what Linux supports. A host file may have a line per CPU, so an unbounded count
/// could exhaust the writer's memory.
pub const CORES_MAX: u32 = 65_536;

/// The shortest report interval, in hundredths of a second. Below it, gossip would dominate a small host's load.
pub const INTERVAL_MIN_HUNDREDTHS: u32 = 20;

/// The longest report interval, in hundredths of a second. Above it, a dead host would expire too late to be useful.
pub const INTERVAL_MAX_HUNDREDTHS: u32 = 30_000;

/// The number of bits in a host id, and so the longest id prefix that can define a gossip group.
pub const GROUP_BITS_MAX: u8 = 48;

/// The highest gossip port. Unsolicited datagrams are sent from the next port.
pub const PORT_MAX: u16 = 65_534;

/// Version of the client protocol, in every frame.
pub const CLIENT_PROTOCOL_VERSION: u64 = 1;

/// Maximum size of a request body, enough for 300 placements. No peermon client sends more.
pub const REQUEST_LEN_MAX: usize = 4_096;

/// Maximum hosts in one placement request. At up to 13 bytes each, they fit [`REQUEST_LEN_MAX`].
pub const PLACEMENTS_MAX: usize = 300;

/// Maximum hosts in a table, equal to `gossip::HOSTS_MAX`.
pub const HOSTS_MAX: usize = 16_384;

/// Maximum optional facts per host. Each takes at least two bytes of the metadata or a report.
pub const OPTIONAL_FACTS_MAX: usize = (METADATA_LEN_MAX + REPORT_LEN_MAX) / 2;

/// Maximum size of a reply body: [`HOSTS_MAX`] rows of at most 1,024 bytes, which covers [`METADATA_LEN_MAX`] bytes of
/// metadata and a report.
pub const REPLY_LEN_MAX: usize = HOSTS_MAX * 1024;

/// Maximum blocked operations in a reply, several times as many as can occur.
pub const BLOCKED_OPERATIONS_MAX: usize = 32;

/// Maximum length of the description of a blocked operation: a verb and most of a path.
pub const BLOCKED_DESCRIPTION_LEN_MAX: usize = 280;

/// Maximum length of the reason for a refusal: three terminal lines.
pub const REFUSAL_REASON_LEN_MAX: usize = 240;
