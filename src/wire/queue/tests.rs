use crate::model::job::{
    AnswerDetails, CLAIMS_PER_DATAGRAM, ClaimDetails, ClaimIntent, DetailedAnswer, DetailedClaim, HostedJob,
    JOB_LABEL_BYTES_MAX, JobId, JobRequest, Resources, USER_NAME_BYTES_MAX, WaitReason,
};
use crate::model::reservation::{
    HoldReservationAnswer, HoldReservationRequest, JOBS_PER_REQUEST_MAX, JobLimits, ProcessToken, QueuePosition,
    QueueReply, QueueRequest, RequestId, SubscriptionTopic, WaitStatus,
};
use crate::model::{Claim, ClaimAnswer, ClaimOrder, Message, NodeId, SubmissionKey};
use crate::wire::client::{FrameError, Reply, Request, decode_reply, decode_request, encode_reply, encode_request};
use crate::wire::datagram::{DecodeError, decode, encode};
use crate::wire::limits::PLAINTEXT_LEN_MIN;
use crate::wire::samples::decode_hex;

const TOKEN: ProcessToken = ProcessToken(9);
const ID: JobId = JobId::from_random(1);
const RESOURCES: Resources = Resources { gpus: 2, cpus: 3, memory_mib: 4, gpu_share_mib: 0 };
const REQUEST: RequestId = RequestId { expects_holder: true, waiter: 5, attempt: 7 };
const CLAIM: Claim = Claim { request: REQUEST, fitting: 3, count: 2, waits: true };
const INTENT: ClaimIntent = ClaimIntent { set_aside: true, is_probe: false };
const DETAILS: AnswerDetails = AnswerDetails { reason: Some(WaitReason::Cpus), shortfall: Some(5) };

const LIMITS: JobLimits = JobLimits { max_job_time_seconds: Some(9), gpu_memory_mib: 10, other_users_gpus: 11 };

const JOB_HEX: &str = "8a 01 6161 02 03 04 05 06 f6 08 09";

fn job() -> JobRequest {
    JobRequest {
        id: ID,
        label: "a".to_owned(),
        resources: RESOURCES,
        min_free_memory_mib: 5,
        hosts: 6,
        time_limit_seconds: None,
        age_seconds: 8,
        shape: 9,
        is_first: false,
    }
}

fn detailed_claim() -> DetailedClaim {
    let details = ClaimDetails {
        user: "a".to_owned(),
        job: ID,
        cpus: 2,
        memory_mib: 3,
        min_free_memory_mib: 4,
        hosts: 5,
        time_limit_seconds: Some(6),
        submitted_unix_micros: 7,
        order: ClaimOrder::MultiHost { first_turn_unix_seconds: 8 },
        followers: 9,
        intent: INTENT,
        gpu_share_mib: 0,
    };
    DetailedClaim { claim: CLAIM, details }
}

#[test]
fn queue_request_encoding_is_stable() {
    let host = NodeId::from_u64(1);
    let status = WaitStatus { submitted: SubmissionKey(7), reason: Some(WaitReason::Gpus), is_avoiding_hosts: true };
    let hold = HoldReservationRequest {
        host,
        request: 2,
        acceptable_gpus: 0,
        count: 0,
        active_gpu_mask: Claim::JOB_SLOT,
        age_seconds: 9,
    };
    let held = HostedJob {
        id: ID,
        label: "ü".to_owned(),
        resources: RESOURCES,
        hosts: 5,
        time_limit_seconds: Some(6),
        leader_pid: 7,
    };
    for (request, body) in [
        (Request::Subscribe(SubscriptionTopic::Queue(TOKEN)), "83 01 16 09".to_owned()),
        (Request::Queue(QueueRequest::Enqueue(TOKEN, vec![job()])), format!("84 01 17 09 81 {JOB_HEX}")),
        (Request::Queue(QueueRequest::Dequeue(TOKEN, vec![ID])), "84 01 1818 09 81 01".to_owned()),
        (Request::Queue(QueueRequest::Turns(TOKEN)), "83 01 1819 09".to_owned()),
        (Request::Queue(QueueRequest::Wait(TOKEN, job(), status)), format!("87 01 181a 09 {JOB_HEX} 07 01 f5")),
        (
            Request::Queue(QueueRequest::Claim(host, CLAIM, job(), INTENT)),
            format!("8a 01 181b 46 000000000001 1bb478f00000005007 03 02 f5 {JOB_HEX} f5 f4"),
        ),
        (
            Request::Queue(QueueRequest::Hold(hold, held.clone(), vec![8, 9])),
            "8a 01 181c 46 000000000001 02 00 00 1a00010000 09 88 01 62c3bc 02 03 04 05 06 07 82 08 09".to_owned(),
        ),
        (
            Request::Queue(QueueRequest::Hold(hold, held, Vec::new())),
            "89 01 181c 46 000000000001 02 00 00 1a00010000 09 88 01 62c3bc 02 03 04 05 06 07".to_owned(),
        ),
    ] {
        let body = decode_hex(&body);
        assert_eq!(encode_request(&request)[4..], body);
        assert_eq!(decode_request(&body), Ok(request));
        assert!((1..body.len()).all(|len| decode_request(&body[..len]).is_err()));
    }
}

#[test]
fn queue_reply_encoding_is_stable() {
    for (reply, body) in [
        (QueueReply::Turns(vec![ID]), "83 01 16 81 01"),
        (QueueReply::Position(QueuePosition { has_turn: false, ahead: 3 }), "84 01 17 f4 03"),
        (QueueReply::Claimed(Some(ClaimAnswer::NotNow(4)), DETAILS), "86 01 1818 01 04 02 05"),
        (QueueReply::Claimed(Some(ClaimAnswer::Settling(4)), DETAILS), "86 01 1818 01 1a80000004 02 05"),
        (QueueReply::Claimed(Some(ClaimAnswer::Given(4)), DETAILS), "86 01 1818 00 04 02 05"),
        (QueueReply::Claimed(Some(ClaimAnswer::Cancelled), DETAILS), "86 01 1818 00 00 02 05"),
        (QueueReply::Claimed(None, AnswerDetails::default()), "86 01 1818 03 00 f6 f6"),
        (
            QueueReply::Held(HoldReservationAnswer::Held { devices: 0, idle_seconds: 3 }, LIMITS),
            "88 01 1819 00 00 03 09 0a 0b",
        ),
        (QueueReply::Full(12_000), "83 01 181a 192ee0"),
    ] {
        let reply = Reply::Queue(reply);
        assert_eq!(encode_reply(&reply)[4..], decode_hex(body));
        assert_eq!(decode_reply(&decode_hex(body)), Ok(reply));
    }
}

#[test]
fn invalid_jobs_are_rejected() {
    let enqueue = |jobs| decode_request(&encode_request(&Request::Queue(QueueRequest::Enqueue(TOKEN, jobs)))[4..]);
    for label in ["\x1b[2J", "a\nb", "\u{202e}", &"a".repeat(JOB_LABEL_BYTES_MAX + 1)] {
        assert_eq!(
            enqueue(vec![JobRequest { label: label.to_owned(), ..job() }]),
            Err(FrameError::OutOfRange),
            "{label:?}"
        );
    }
    assert_eq!(enqueue(vec![job(); JOBS_PER_REQUEST_MAX + 1]), Err(FrameError::OutOfRange));
    assert_eq!(decode_request(&decode_hex("84 01 1818 09 81 1b 000000ffffffffff")), Err(FrameError::OutOfRange));
}

#[test]
fn largest_enqueue_request_round_trips() {
    let longest = JobRequest {
        id: JobId::from_random(1 << 39),
        label: "a".repeat(JOB_LABEL_BYTES_MAX),
        resources: Resources { gpus: u8::MAX, cpus: u16::MAX, memory_mib: u32::MAX, gpu_share_mib: u32::MAX },
        min_free_memory_mib: u32::MAX,
        hosts: u16::MAX,
        time_limit_seconds: Some(u32::MAX),
        age_seconds: u32::MAX,
        shape: u64::MAX,
        is_first: false,
    };
    // `--first` adds a byte. It fits, because a job has either a share of one GPU or several whole ones.
    let first = |resources| JobRequest { resources, is_first: true, ..longest.clone() };
    let share = first(Resources { gpus: 1, ..longest.resources });
    for job in [share, first(longest.resources.with_whole_gpus()), longest.clone()] {
        let request = Request::Queue(QueueRequest::Enqueue(ProcessToken(u64::MAX), vec![job; JOBS_PER_REQUEST_MAX]));
        assert_eq!(decode_request(&encode_request(&request)[4..]), Ok(request));
    }
}

#[test]
fn detailed_claim_and_answer_encoding_is_stable() {
    let answer = DetailedAnswer { request: REQUEST, answer: ClaimAnswer::NotNow(4), details: DETAILS };
    for (message, text) in [
        (
            Message::DetailedClaims(vec![detailed_claim()]),
            "82 15 81 90 1bb478f00000005007 03 02 f5 6161 01 02 03 04 05 06 07 08 09 f5 f4",
        ),
        (Message::DetailedAnswers(vec![answer]), "82 16 81 85 1bb478f00000005007 01 04 02 05"),
    ] {
        let bytes = decode_hex(text);
        assert_eq!(encode(&message, PLAINTEXT_LEN_MIN), std::slice::from_ref(&bytes));
        assert_eq!(decode(&bytes), Ok(message));
        assert!((1..bytes.len()).all(|len| decode(&bytes[..len]).is_err()));
    }
}

#[test]
fn two_times_give_the_order() {
    // Each job was submitted at 1,800,000,000 s, and the second time is 5 s later.
    let unix_seconds = 1_800_000_005;
    let submitted_hex = "0006651728988000";
    let backdated_hex = "00054645afd1c000";
    for (hosts, order, key_hex) in [
        (1, ClaimOrder::SingleHost { date_unix_seconds: unix_seconds }, submitted_hex),
        (2, ClaimOrder::MultiHost { first_turn_unix_seconds: unix_seconds }, submitted_hex),
        (1, ClaimOrder::Interactive { first_turn_unix_seconds: unix_seconds }, backdated_hex),
        (2, ClaimOrder::Interactive { first_turn_unix_seconds: unix_seconds }, backdated_hex),
    ] {
        let submitted_unix_micros = 1_800_000_000_000_000;
        let details = ClaimDetails { hosts, submitted_unix_micros, order, ..detailed_claim().details };
        let message = Message::DetailedClaims(vec![DetailedClaim { claim: CLAIM, details }]);
        let bytes = decode_hex(&format!(
            "82 15 81 90 1bb478f00000005007 03 02 f5 6161 01 02 03 04 0{hosts} 06 1b{key_hex} 1a6b49d205 09 f5 f4"
        ));

        assert_eq!(encode(&message, PLAINTEXT_LEN_MIN), std::slice::from_ref(&bytes));
        assert_eq!(decode(&bytes), Ok(message));
    }
}

#[test]
fn malformed_detailed_claims_and_answers_are_rejected() {
    for (text, error) in [
        ("82 15 81 90 1bb478f00000005007 03 11 f5 6161 01 02 03 04 05 06 07 08 09 f5 f4", DecodeError::OutOfRange), // 17 GPUs
        ("82 15 81 90 1bb478f00000005007 03 02 f5 611b 01 02 03 04 05 06 07 08 09 f5 f4", DecodeError::OutOfRange), // an escape as the name
        ("82 15 81 91 1bb478f00000005007 03 02 f5 6161 01 02 03 04 05 06 07 08 09 f5 f4 00", DecodeError::Malformed), // a field too many
        ("82 16 81 85 1bb478f00000005007 03 00 f6 f6", DecodeError::OutOfRange), // "not answered yet"
        ("82 16 81 85 07 01 04 02 05", DecodeError::OutOfRange),                 // a request number without the tag
        ("84 12 1bb478f00000005007 01 04", DecodeError::OutOfRange),             // a refusal in place of a wake-up
        ("83 16 80 00", DecodeError::Malformed),
    ] {
        assert_eq!(decode(&decode_hex(text)), Err(error), "{text}");
    }
}

#[test]
fn batch_of_longest_claims_fits_one_datagram() {
    let details = ClaimDetails {
        user: "a".repeat(USER_NAME_BYTES_MAX),
        job: JobId::from_random(1 << 39),
        cpus: u16::MAX,
        memory_mib: u32::MAX,
        min_free_memory_mib: u32::MAX,
        hosts: u16::MAX,
        time_limit_seconds: Some(u32::MAX),
        submitted_unix_micros: u64::MAX,
        order: ClaimOrder::MultiHost { first_turn_unix_seconds: u64::MAX },
        followers: u32::MAX,
        intent: INTENT,
        gpu_share_mib: 0,
    };
    let claim = Claim { fitting: Claim::ALL, ..CLAIM };
    let message = Message::DetailedClaims(vec![DetailedClaim { claim, details }; CLAIMS_PER_DATAGRAM]);
    let plaintexts = encode(&message, PLAINTEXT_LEN_MIN);
    assert_eq!((plaintexts.len(), decode(&plaintexts[0])), (1, Ok(message)));
}

#[test]
fn gpu_share_is_a_last_field() {
    let mut job = job();
    job.resources.gpu_share_mib = 10;
    let request = Request::Queue(QueueRequest::Enqueue(TOKEN, vec![job]));
    let body = decode_hex("84 01 17 09 81 8b 01 6161 02 03 04 05 06 f6 08 09 0a");
    assert_eq!(encode_request(&request)[4..], body);
    assert_eq!(decode_request(&body), Ok(request));

    let mut claim = detailed_claim();
    claim.details.gpu_share_mib = 10;
    let message = Message::DetailedClaims(vec![claim]);
    assert_eq!(decode(&encode(&message, PLAINTEXT_LEN_MIN).concat()), Ok(message));
}
