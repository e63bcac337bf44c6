//! Encodes DNS requests and validates responses. It does no I/O; the caller supplies the time.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use domain::base::iana::{Class, Opcode, Rcode};
use domain::base::message_builder::{AdditionalBuilder, PushError, StaticCompressor};
use domain::base::rdata::UnknownRecordData;
use domain::base::{Message, MessageBuilder, Name, ParsedName, Record, Rtype, ToName, Ttl};
use domain::rdata::tsig::Time48;
use domain::rdata::{A, Aaaa, Cname, Dname, Ns};
use domain::tsig::{ClientTransaction, ValidationError};

use super::error::DnsError;
use super::key::TsigKey;
use super::name::{OwnerName, Zone};

/// The largest message, limited by the 16-bit length field in TCP.
const MESSAGE_BYTES_MAX: usize = 65_535;

/// The largest UDP message sent or requested: the size from DNS Flag Day 2020, which is below all common MTUs. Larger
/// messages use TCP.
pub(super) const DATAGRAM_BYTES_MAX: usize = 1232;

/// The addresses of a name.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct AddressRecordSets {
    /// The addresses in its A and AAAA record sets.
    pub addresses: BTreeSet<IpAddr>,
    /// Their distinct TTLs. There is only one unless another updater wrote one of the sets.
    pub ttls: BTreeSet<u32>,
    /// The target of a wildcard CNAME that answers for the name while the name has no records.
    pub alias: Option<String>,
}

impl AddressRecordSets {
    /// Whether the name has these addresses, with this time to live.
    #[must_use]
    pub fn has_addresses_and_ttl(&self, addresses: &BTreeSet<IpAddr>, ttl: u32) -> bool {
        self.addresses == *addresses && self.ttls.iter().all(|record_ttl| *record_ttl == ttl)
    }
}

/// One update, which replaces a name's A and AAAA record sets if they have not changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressChange {
    /// The name.
    pub owner: OwnerName,
    /// The expected current addresses.
    pub old_addresses: BTreeSet<IpAddr>,
    /// The new addresses.
    pub new_addresses: BTreeSet<IpAddr>,
    /// The TTL of the new records.
    pub ttl: u32,
}

impl AddressChange {
    /// The old and the new addresses. An update touches only their record types, because a key may be limited to those.
    pub fn addresses(&self) -> impl Iterator<Item = &IpAddr> {
        self.old_addresses.union(&self.new_addresses)
    }
}

/// The record types that peermon manages.
pub(super) const ADDRESS_TYPES: [Rtype; 2] = [Rtype::A, Rtype::AAAA];

/// The record type for `address`.
fn record_type(address: IpAddr) -> Rtype {
    match address {
        IpAddr::V4(_) => Rtype::A,
        IpAddr::V6(_) => Rtype::AAAA,
    }
}

/// Whether a query uses EDNS (RFC 6891), which some servers do not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EdnsMode {
    Enabled,
    Disabled,
}

/// A message to send, and the values that identify its response.
#[derive(Debug)]
pub(super) struct DnsRequest {
    pub bytes: Vec<u8>,
    tsig_transaction: Option<ClientTransaction<TsigKey>>,
}

/// The classification of a received message.
#[derive(Debug)]
pub(super) enum DnsReply {
    /// An authentic response to the request.
    Response(Message<Vec<u8>>),
    /// A truncated response.
    Truncated,
    /// The server rejected the request before processing it.
    Error(DnsError),
    /// An unsigned error in response to a signed request. It may come from a server that lacks the key, or from a
    /// forger.
    Unsigned(DnsError),
    /// An unrelated or damaged message, with the reason.
    Invalid(String),
}

type MessageBuffer = StaticCompressor<Vec<u8>>;

/// Builds a query for the `rtype` records of `name`. With EDNS, it allows responses above 512 bytes.
pub(super) fn build_query(
    id: u16,
    (name, rtype): (&Name<Vec<u8>>, Rtype),
    edns: EdnsMode,
    key: Option<&TsigKey>,
    now: u64,
) -> Result<DnsRequest, DnsError> {
    let build = || {
        let mut question = new_message_builder(id, Opcode::QUERY).question();
        question.push((name, rtype))?;
        let mut additional = question.additional();
        match edns {
            EdnsMode::Enabled => additional.opt(|opt| {
                opt.set_udp_payload_size(DATAGRAM_BYTES_MAX as u16);
                Ok(())
            })?,
            EdnsMode::Disabled => {}
        }
        DnsRequest::sign(additional, key, now)
    };
    build().map_err(|_| DnsError::TooLarge(name.to_string()))
}

/// Builds the update request for `change`.
pub(super) fn build_update(
    id: u16,
    change: &AddressChange,
    key: Option<&TsigKey>,
    now: u64,
) -> Result<DnsRequest, DnsError> {
    let name = change.owner.to_wire();
    let build = || {
        let mut zone = new_message_builder(id, Opcode::UPDATE).question();
        zone.push((change.owner.zone().to_wire(), Rtype::SOA))?;

        // Prerequisites (RFC 2136, 2.4): there is no CNAME, and each record set is unchanged.
        let mut prerequisites = zone.answer();
        prerequisites.push(empty_rrset_record(&name, Class::NONE, Rtype::CNAME))?;
        for rtype in ADDRESS_TYPES {
            if !change.old_addresses.iter().any(|address| record_type(*address) == rtype) {
                prerequisites.push(empty_rrset_record(&name, Class::NONE, rtype))?;
            }
        }
        for address in &change.old_addresses {
            prerequisites.push(address_record(&name, 0, *address))?;
        }

        // Updates (RFC 2136, 2.5).
        let mut updates = prerequisites.authority();
        for rtype in ADDRESS_TYPES {
            if change.addresses().any(|address| record_type(*address) == rtype) {
                updates.push(empty_rrset_record(&name, Class::ANY, rtype))?;
            }
        }
        for address in &change.new_addresses {
            updates.push(address_record(&name, change.ttl, *address))?;
        }

        DnsRequest::sign(updates.additional(), key, now)
    };
    build().map_err(|_| DnsError::TooLarge(change.owner.to_string()))
}

fn new_message_builder(id: u16, opcode: Opcode) -> MessageBuilder<MessageBuffer> {
    let mut builder =
        MessageBuilder::from_target(StaticCompressor::new(Vec::new())).expect("writing a header to a Vec cannot fail");
    builder.set_push_limit(MESSAGE_BYTES_MAX);
    builder.header_mut().set_id(id);
    builder.header_mut().set_opcode(opcode);
    builder
}

type RawRecord<'a> = Record<&'a Name<Vec<u8>>, UnknownRecordData<Vec<u8>>>;

/// In an update, a record without data stands for a whole set.
fn empty_rrset_record(name: &Name<Vec<u8>>, class: Class, rtype: Rtype) -> RawRecord<'_> {
    raw_record(name, class, 0, rtype, Vec::new())
}

fn address_record(name: &Name<Vec<u8>>, ttl: u32, address: IpAddr) -> RawRecord<'_> {
    let octets = match address {
        IpAddr::V4(v4) => v4.octets().to_vec(),
        IpAddr::V6(v6) => v6.octets().to_vec(),
    };
    raw_record(name, Class::IN, ttl, record_type(address), octets)
}

fn raw_record(name: &Name<Vec<u8>>, class: Class, ttl: u32, rtype: Rtype, octets: Vec<u8>) -> RawRecord<'_> {
    let data = UnknownRecordData::from_octets(rtype, octets).expect("an address is not too long");
    Record::new(name, class, Ttl::from_secs(ttl), data)
}

impl DnsRequest {
    fn sign(mut message: AdditionalBuilder<MessageBuffer>, key: Option<&TsigKey>, now: u64) -> Result<Self, PushError> {
        let tsig_transaction = match key {
            Some(key) => Some(ClientTransaction::request(key.clone(), &mut message, Time48::from_u64(now))?),
            None => None,
        };
        Ok(Self { bytes: message.finish().into_target(), tsig_transaction })
    }

    /// Classifies `bytes`, received from `server` at Unix time `now`.
    pub fn classify_response(&self, bytes: &[u8], server: SocketAddr, now: u64) -> DnsReply {
        let invalid_reply = |reason: &str| DnsReply::Invalid(reason.to_owned());
        let (Ok(mut response), Ok(sent)) =
            (Message::from_octets(bytes.to_vec()), Message::from_octets(self.bytes.as_slice()))
        else {
            return invalid_reply("it is not a DNS message");
        };

        let header = response.header();
        let code = header.rcode();
        if !header.qr() || header.opcode() != sent.header().opcode() {
            return invalid_reply("it is not a response");
        }
        if header.id() != sent.header().id() {
            return invalid_reply("the message ID does not match");
        }

        // A response may omit the zone of an update (RFC 2136, 3.8) and anything that the server did not process.
        let may_omit_question = header.opcode() == Opcode::UPDATE || is_failure_rcode(code);
        let has_no_question = response.header_counts().qdcount() == 0;
        if response.question() != sent.question() && !(has_no_question && may_omit_question) {
            return invalid_reply("the question does not match");
        }
        if header.tc() {
            return DnsReply::Truncated;
        }

        let Some(tsig_transaction) = &self.tsig_transaction else { return DnsReply::Response(response) };
        let key = || Name::to_string(tsig_transaction.key().name());
        match tsig_transaction.answer(&mut response, Time48::from_u64(now)) {
            Ok(()) => DnsReply::Response(response),
            Err(ValidationError::ServerBadKey) => DnsReply::Error(DnsError::BadKey { server, key: key() }),
            Err(ValidationError::ServerBadSig) => DnsReply::Error(DnsError::BadSignature { server, key: key() }),
            // The BADTIME reply of BIND or Knot misses this arm and counts as an invalid signature, because `domain`
            // 0.12.3 hashes the server's time as eight bytes instead of the six of RFC 8945.
            Err(ValidationError::ServerBadTime { client, server: server_time }) => {
                let seconds = |time: Time48| time.into_octets().iter().fold(0, |sum, byte| sum << 8 | i64::from(*byte));
                DnsReply::Error(DnsError::BadTime {
                    server,
                    server_clock_skew_seconds: seconds(server_time) - seconds(client),
                })
            }
            Err(ValidationError::ServerUnsigned) if is_failure_rcode(code) => {
                DnsReply::Unsigned(DnsError::Unsigned { server, code: code.to_string() })
            }
            Err(ValidationError::ServerUnsigned) => DnsReply::Invalid(format!("the {code} response is not signed")),
            Err(ValidationError::BadTime) => invalid_reply("the signature's time is out of range"),
            Err(error) => DnsReply::Invalid(format!("the {code} response has an invalid signature: {error}")),
        }
    }
}

/// Whether a response with this code carries no information about the name.
fn is_failure_rcode(code: Rcode) -> bool {
    !matches!(code, Rcode::NOERROR | Rcode::NXDOMAIN | Rcode::YXDOMAIN | Rcode::YXRRSET | Rcode::NXRRSET)
}

/// Whether the server did not understand the request (RFC 6891, 7).
pub(super) fn is_edns_unsupported(response: &Result<Message<Vec<u8>>, DnsError>) -> bool {
    match response {
        Ok(response) => matches!(response.header().rcode(), Rcode::FORMERR | Rcode::NOTIMP),
        Err(DnsError::Unsigned { code, .. }) => code == "FORMERR" || code == "NOTIMP",
        Err(_) => false,
    }
}

/// Adds the A and AAAA records of a response to `record_sets`.
pub(super) fn read_address_records(
    response: &Message<Vec<u8>>,
    owner: &OwnerName,
    server: SocketAddr,
    record_sets: &mut AddressRecordSets,
) -> Result<(), DnsError> {
    let code = response.header().rcode();
    if !matches!(code, Rcode::NOERROR | Rcode::NXDOMAIN) {
        return Err(error_for_rcode(code, owner.zone(), server));
    }

    let name = owner.to_wire();
    let malformed_error = || malformed_records_error(server);
    let records: Result<Vec<_>, _> = response.answer().map_err(|_| malformed_error())?.collect();
    let records = records.map_err(|_| malformed_error())?;

    // A DNAME comes with its synthesised CNAME, in any order (RFC 6672, 3.1).
    let is_covering_dname = |rtype: Rtype, dname_owner: &ParsedName<&Vec<u8>>| {
        rtype == Rtype::DNAME && name.ends_with(dname_owner) && !dname_owner.name_eq(&name)
    };
    if let Some(dname_record) = records.iter().find(|entry| is_covering_dname(entry.rtype(), &entry.owner())) {
        let dname = dname_record.to_record::<Dname<_>>().map_err(|_| malformed_error())?.ok_or_else(malformed_error)?;
        let dname_owner = dname.owner().to_string();
        let target = dname.data().dname().to_string();
        return Err(DnsError::BelowDname { name: owner.to_string(), dname_owner, target });
    }

    for entry in records {
        if entry.class() != Class::IN || !entry.owner().name_eq(&name) {
            continue;
        }
        let ttl = entry.ttl().as_secs();
        if let Some(alias) = entry.to_record::<Cname<_>>().map_err(|_| malformed_error())? {
            let target = alias.data().cname().to_string();
            return Err(DnsError::Alias { name: owner.to_string(), target });
        }

        let ipv4_address = entry
            .to_record::<A>()
            .map_err(|_| malformed_error())?
            .map(|ipv4_address| IpAddr::V4(ipv4_address.data().addr()));
        let ipv6_address = entry
            .to_record::<Aaaa>()
            .map_err(|_| malformed_error())?
            .map(|ipv6_address| IpAddr::V6(ipv6_address.data().addr()));
        for address in ipv4_address.into_iter().chain(ipv6_address) {
            record_sets.addresses.insert(address);
            record_sets.ttls.insert(ttl);
        }
    }

    // Only an authoritative answer is accepted, because a cached one may differ from the zone.
    if response.header().aa() {
        return Ok(());
    }
    match delegated_zone(response, owner) {
        Some(child_zone) => Err(delegation_error(owner, &child_zone)),
        None => Err(error_for_rcode(Rcode::NOTAUTH, owner.zone(), server)),
    }
}

/// The zone that a referral points to, if it contains `owner` and is below `owner`'s supposed zone.
fn delegated_zone(response: &Message<Vec<u8>>, owner: &OwnerName) -> Option<Zone> {
    let name = owner.to_wire();
    let zone = owner.zone().to_wire();
    let mut records = response.authority().ok()?.map_while(Result::ok);
    let delegation = records.find(|record| {
        record.rtype() == Rtype::NS && name.ends_with(&record.owner()) && !zone.ends_with(&record.owner())
    })?;
    delegation.owner().to_string().parse().ok()
}

fn delegation_error(owner: &OwnerName, child_zone: &Zone) -> DnsError {
    DnsError::Delegated { name: owner.to_string(), zone: owner.zone().to_string(), child_zone: child_zone.to_string() }
}

/// Fails if the response to a query for `owner`'s SOA record shows that the name is in another zone.
pub(super) fn check_zone(response: &Message<Vec<u8>>, owner: &OwnerName, server: SocketAddr) -> Result<(), DnsError> {
    let Some(actual_zone) = enclosing_zone(response, owner) else { return Ok(()) };
    if actual_zone == *owner.zone() {
        return Ok(());
    }
    if actual_zone.to_string() == owner.as_str() {
        return Err(delegation_error(owner, &actual_zone));
    }
    Err(DnsError::WrongZone {
        server,
        name: owner.to_string(),
        zone: owner.zone().to_string(),
        actual_zone: actual_zone.to_string(),
    })
}

/// The zone that contains `owner`. Its SOA record is the answer if `owner` is the apex, and otherwise in the authority
/// section (RFC 2308, 3).
fn enclosing_zone(response: &Message<Vec<u8>>, owner: &OwnerName) -> Option<Zone> {
    if !response.header().aa() {
        return None;
    }

    let name = owner.to_wire();
    let soa = match response.answer().ok()?.next() {
        // After an alias, an SOA record is that of the target's zone.
        Some(answer) => answer.ok().filter(|record| record.rtype() == Rtype::SOA && name.name_eq(&record.owner()))?,
        None => {
            let mut records = response.authority().ok()?.map_while(Result::ok);
            records.find(|record| record.rtype() == Rtype::SOA && name.ends_with(&record.owner()))?
        }
    };
    soa.owner().to_string().parse().ok()
}

/// Whether the response to a query for the zone's NS records lists `owner`.
pub(super) fn lists_name_server(
    response: &Message<Vec<u8>>,
    owner: &OwnerName,
    server: SocketAddr,
) -> Result<bool, DnsError> {
    let code = response.header().rcode();
    if code != Rcode::NOERROR {
        return Err(error_for_rcode(code, owner.zone(), server));
    }

    let name = owner.to_wire();
    let records = response.answer().and_then(|answer| answer.limit_to::<Ns<_>>().collect::<Result<Vec<_>, _>>());
    let records = records.map_err(|_| malformed_records_error(server))?;
    Ok(records.iter().any(|record| record.data().nsdname().name_eq(&name)))
}

fn malformed_records_error(server: SocketAddr) -> DnsError {
    DnsError::Other { server, code: "malformed records".to_owned() }
}

/// Whether the update was applied. `false` means that a prerequisite failed and nothing was changed.
pub(super) fn is_update_applied(
    response: &Message<Vec<u8>>,
    zone: &Zone,
    server: SocketAddr,
) -> Result<bool, DnsError> {
    match response.header().rcode() {
        Rcode::NOERROR => Ok(true),
        Rcode::YXRRSET | Rcode::NXRRSET => Ok(false),
        code => Err(error_for_rcode(code, zone, server)),
    }
}

fn error_for_rcode(code: Rcode, zone: &Zone, server: SocketAddr) -> DnsError {
    let zone = zone.to_string();
    match code {
        Rcode::REFUSED => DnsError::Refused { server, code: "REFUSED" },
        Rcode::NOTIMP => DnsError::Refused { server, code: "NOTIMP" },
        Rcode::NOTAUTH => DnsError::NotAuthoritative { server, zone },
        Rcode::NOTZONE => DnsError::NotZone { server, zone },
        Rcode::NXDOMAIN => DnsError::NoSuchName { server },
        Rcode::SERVFAIL => DnsError::ServerFailed { server },
        code => DnsError::Other { server, code: code.to_string() },
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use domain::tsig::{Key, ServerTransaction};
    use proptest::prelude::*;

    use super::*;

    const NOW: u64 = 1_800_000_000;

    fn key() -> TsigKey {
        TsigKey::parse("hmac-sha256:k:MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTI=").unwrap()
    }

    fn owner() -> OwnerName {
        OwnerName::parse("peermon", &"lab.test".parse().unwrap()).unwrap()
    }

    fn server() -> SocketAddr {
        "192.0.2.53:53".parse().unwrap()
    }

    fn addresses(texts: &[&str]) -> BTreeSet<IpAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    /// An A query, its signed response, and the offset of the signature in the response.
    fn query_and_response() -> (DnsRequest, Vec<u8>, usize) {
        let request = build_query(7, (&owner().to_wire(), Rtype::A), EdnsMode::Enabled, Some(&key()), NOW).unwrap();
        let mut sent = Message::from_octets(request.bytes.clone()).unwrap();
        let key: Key = key().as_ref().clone();
        let tsig_transaction = ServerTransaction::request(&key, &mut sent, Time48::from_u64(NOW)).unwrap().unwrap();
        let mut response = MessageBuilder::new_vec().start_answer(&sent, Rcode::NOERROR).unwrap();
        response.header_mut().set_aa(true);
        response.push((owner().to_wire(), Ttl::from_secs(30), A::new([192, 0, 2, 1].into()))).unwrap();
        let mut response = response.additional();
        let signature_offset = response.as_slice().len();
        tsig_transaction.answer(&mut response, Time48::from_u64(NOW)).unwrap();
        (request, response.finish(), signature_offset)
    }

    #[test]
    fn dns_update_conditionally_replaces_address_records() {
        let change = AddressChange {
            owner: owner(),
            old_addresses: addresses(&["192.0.2.1", "192.0.2.2"]),
            new_addresses: addresses(&["192.0.2.3", "2001:db8::1"]),
            ttl: 30,
        };
        let request = build_update(7, &change, None, NOW).unwrap();
        let message = Message::from_octets(request.bytes).unwrap();
        let summarize = |section: domain::base::message::RecordSection<'_, Vec<u8>>| {
            let line = |record: domain::base::record::ParsedRecord<'_, Vec<u8>>| {
                format!("{} {} {} {}", record.ttl().as_secs(), record.class(), record.rtype(), record.rdlen())
            };
            section.map(|record| line(record.unwrap())).collect::<Vec<_>>()
        };
        assert_eq!(message.header().opcode(), Opcode::UPDATE);
        assert_eq!(message.sole_question().unwrap().qtype(), Rtype::SOA);
        assert_eq!(
            summarize(message.answer().unwrap()),
            ["0 NONE CNAME 0", "0 NONE AAAA 0", "0 IN A 4", "0 IN A 4"],
            "prerequisites: no CNAME, no AAAA set, and both old A records"
        );
        assert_eq!(
            summarize(message.authority().unwrap()),
            ["0 * A 0", "0 * AAAA 0", "30 IN A 4", "30 IN AAAA 16"],
            "both sets are deleted, then the new records are added"
        );
    }

    #[test]
    fn addresses_of_500_hosts_fit_in_one_dns_update() {
        let many = (0..500u16).flat_map(|number| {
            let [high, low] = number.to_be_bytes();
            [IpAddr::from([10, 0, high, low]), IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, number])]
        });
        let many: BTreeSet<IpAddr> = many.collect();
        let change = AddressChange { owner: owner(), old_addresses: many.clone(), new_addresses: many, ttl: 30 };
        assert!(build_update(7, &change, Some(&key()), NOW).is_ok());
        let too_many = (0..10_000u32).map(|number| IpAddr::V4((0x0a00_0000 + number).into())).collect();
        let change = AddressChange { new_addresses: too_many, ..change };
        let error = build_update(7, &change, Some(&key()), NOW).unwrap_err();
        assert_eq!(error, DnsError::TooLarge("peermon.lab.test".to_owned()));
    }

    #[test]
    fn bit_flips_cannot_alter_signed_response() {
        let (request, bytes, signature_offset) = query_and_response();
        let DnsReply::Response(genuine) = request.classify_response(&bytes, server(), NOW) else {
            panic!("genuine reply rejected")
        };
        let mut record_sets = AddressRecordSets::default();
        read_address_records(&genuine, &owner(), server(), &mut record_sets).unwrap();
        assert!(record_sets.has_addresses_and_ttl(&addresses(&["192.0.2.1"]), 30));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            if let DnsReply::Response(response) = request.classify_response(&flipped, server(), NOW) {
                // Some bits of the TSIG record are insignificant, such as letter case in the key name.
                assert!(bit / 8 >= signature_offset, "bit {bit}");
                assert_eq!(
                    response.as_slice()[..signature_offset],
                    genuine.as_slice()[..signature_offset],
                    "bit {bit}"
                );
            }
        }
    }

    #[test]
    fn rejects_response_with_wrong_id_or_time() {
        let (request, bytes, _) = query_and_response();
        let other = build_query(8, (&owner().to_wire(), Rtype::A), EdnsMode::Enabled, Some(&key()), NOW).unwrap();
        assert!(matches!(other.classify_response(&bytes, server(), NOW), DnsReply::Invalid(_)));
        let same_id = build_query(7, (&owner().to_wire(), Rtype::A), EdnsMode::Enabled, Some(&key()), NOW + 1).unwrap();
        assert!(matches!(same_id.classify_response(&bytes, server(), NOW), DnsReply::Invalid(_)));
        for now in [NOW - 301, NOW + 301] {
            assert!(matches!(request.classify_response(&bytes, server(), now), DnsReply::Invalid(_)));
        }
        for now in [NOW - 300, NOW + 300] {
            assert!(matches!(request.classify_response(&bytes, server(), now), DnsReply::Response(_)));
        }
    }

    #[test]
    fn cached_answer_is_rejected() {
        let mut response = Message::from_octets(query_and_response().1).unwrap();
        response.header_mut().set_aa(false);
        let result = read_address_records(&response, &owner(), server(), &mut AddressRecordSets::default());
        assert_matches!(result, Err(DnsError::NotAuthoritative { .. }));
    }

    #[test]
    fn unsigned_response_must_match_the_request() {
        let key = key();
        let query = |id, rtype, key| build_query(id, (&owner().to_wire(), rtype), EdnsMode::Enabled, key, NOW).unwrap();
        let sent = Message::from_octets(query(7, Rtype::A, None).bytes).unwrap();
        let response = MessageBuilder::new_vec().start_answer(&sent, Rcode::NOERROR).unwrap().finish();
        let is_accepted = |request: DnsRequest, bytes: &[u8]| {
            matches!(request.classify_response(bytes, server(), NOW), DnsReply::Response(_))
        };

        assert!(is_accepted(query(7, Rtype::A, None), &response));
        assert!(!is_accepted(query(8, Rtype::A, None), &response), "another id");
        assert!(!is_accepted(query(7, Rtype::AAAA, None), &response), "another question");
        assert!(!is_accepted(query(7, Rtype::A, Some(&key)), &response), "a signed request");
        assert!(!is_accepted(query(7, Rtype::A, None), sent.as_slice()), "the reflected request");
    }

    proptest! {
        #[test]
        fn arbitrary_response_does_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), split_at in 0usize..60) {
            let (signed, response, _) = query_and_response();
            let unsigned = build_query(7, (&owner().to_wire(), Rtype::A), EdnsMode::Enabled, None, NOW).unwrap();
            let spliced: Vec<u8> = response[..split_at].iter().copied().chain(bytes.iter().copied()).collect();
            for request in [&signed, &unsigned] {
                for bytes in [&bytes, &spliced] {
                    if let DnsReply::Response(response) = request.classify_response(bytes, server(), NOW) {
                        let _ = read_address_records(&response, &owner(), server(), &mut AddressRecordSets::default());
                        let _ = check_zone(&response, &owner(), server());
                        let _ = lists_name_server(&response, &owner(), server());
                        let _ = is_update_applied(&response, owner().zone(), server());
                    }
                }
            }
        }
    }
}
