//! The meaning of `--gpu`.

use peermon::facts::{Gpu, GpuRequest, GpuUnusableReason, GpuVendor};

use super::{busy_gpu, host_with_gpus, idle_gpu, matching_slots};

#[test]
fn common_spellings_of_gpu_requests_match() {
    let host = host_with_gpus(vec![idle_gpu("GeForce RTX 4090", 24_564); 2]);
    let accepted = "1|2|24G|2x24G|20g|24GB|2 x 20G|4090|2x4090|rtx4090|RTX-4090|rtx4090:2|gpu:4090:2|GPU:4090:2|gpu:2|rtx40*|*rtx*|\
                    nvidia|nvidia rtx 4090|NVIDIA GeForce RTX 4090";
    for request in accepted.split('|') {
        assert_eq!(matching_slots(&host, request), 0b11, "{request}");
        let parsed: GpuRequest = request.parse().unwrap();
        assert_eq!(parsed.to_string().parse(), Ok(parsed));
    }
    for request in ["3", "25G", "30000m", "2x3090", "1x5090", "rtx409", "4090:3", "amd", "a100"] {
        assert_eq!(matching_slots(&host, request), 0, "{request}");
    }
}

#[test]
fn similar_models_are_distinguished() {
    let models = ["A10", "A100 80GB PCIe", "RTX A1000", "L4", "L40S", "GeForce RTX 3080 Ti", "RX 7900 XTX"];
    for (slot, request) in ["a10", "a100", "a1000", "l4", "l40s", "3080ti", "7900xtx"].into_iter().enumerate() {
        assert_eq!(
            matching_slots(&host_with_gpus(models.map(|model| idle_gpu(model, 8_192)).to_vec()), request),
            1 << slot,
            "{request}"
        );
    }
}

#[test]
fn invalid_gpu_requests_are_explained() {
    let error = |request: &str| request.parse::<GpuRequest>().expect_err(request).to_string();
    for request in ["24", "2x24"] {
        assert!(error(request).contains("did you mean 24G"), "{request}");
    }
    for request in ["0", "17", "0xa100", "17xa100", "a100:0", "a100:two"] {
        assert!(error(request).contains("invalid GPU count"), "{request}");
    }
    for request in ["", "2x", "\u{1b}", "-1", "0.5", "0,1", "2xa100:2", "a100,h100", ":2"] {
        assert!(error(request).contains("invalid GPU request"), "{request}");
    }
}

#[test]
fn idle_gpu_matches_request_for_its_nominal_memory() {
    for (mib, nominal_gib) in
        [(24_564, 24), (23_034, 24), (46_068, 48), (15_360, 16), (11_264, 11), (81_559, 80), (143_771, 141)]
    {
        let host = host_with_gpus(vec![idle_gpu("X", mib)]);
        assert_eq!(
            [nominal_gib, nominal_gib + 1].map(|size| matching_slots(&host, &format!("{size}G"))),
            [1, 0],
            "{mib} MiB"
        );
    }
    let partly_used = host_with_gpus(vec![Gpu { memory_free_bytes: Some(19 << 30), ..idle_gpu("X", 24_564) }]);
    assert_eq!(["18G", "20G"].map(|request| matching_slots(&partly_used, request)), [1, 0]);
}

#[test]
fn multi_gpu_request_excludes_mig_unless_specified() {
    let host =
        host_with_gpus([vec![idle_gpu("A100 MIG 3g.20gb", 19_968); 2], vec![idle_gpu("A100", 40_960); 2]].concat());
    let masks = ["1", "2", "2xa100", "3", "2xmig", "3g.20gb:2"].map(|request| matching_slots(&host, request));
    assert_eq!(masks, [0b1111, 0b1100, 0b1100, 0, 0b0011, 0b0011]);
}

#[test]
fn one_request_never_gets_gpus_of_different_vendors() {
    let radeon = Gpu { vendor: GpuVendor::Amd, ..idle_gpu("Radeon RX 7900 XT", 20_464) };
    let mixed_vendors = host_with_gpus(vec![idle_gpu("T4", 15_360), radeon.clone()]);
    assert_eq!(["1", "2", "20G"].map(|request| matching_slots(&mixed_vendors, request)), [0b01, 0, 0b10]);
    let waiting = "1".parse::<GpuRequest>().unwrap().including_busy();
    assert_eq!(waiting.matching_gpu_mask(&host_with_gpus(vec![busy_gpu("T4", 15_360, "ada"), radeon])), 0b10);
}

#[test]
fn waiting_request_ignores_failed_gpus() {
    let t4 = || idle_gpu("T4", 15_360);
    let request = |text: &str| text.parse::<GpuRequest>().unwrap();
    let one_working =
        host_with_gpus(vec![t4().into_unusable(GpuUnusableReason::Failed), busy_gpu("T4", 15_360, "ada")]);
    assert_eq!(
        (request("1").is_satisfiable_on(&one_working), request("16G").including_busy().matching_gpu_mask(&one_working)),
        (Some(false), 0b10)
    );
    assert_eq!(request("2").including_busy().is_satisfiable_on(&one_working), Some(false));
    assert_eq!(request("1").is_satisfiable_on(&host_with_gpus(vec![Gpu { free: None, ..t4() }])), None);
    assert_eq!(request("1").is_satisfiable_on(&host_with_gpus(vec![Gpu { closed: true, ..t4() }])), Some(false));
}

#[test]
fn multi_gpu_error_mentions_single_host_requirement() {
    let single_gpu_host = host_with_gpus(vec![idle_gpu("RTX 4090", 24_564)]);
    let filter: peermon::scheduler::placement::Filter = "gpu(2x24G)".parse().unwrap();
    assert!(filter.mismatch_summaries(&[&single_gpu_host, &single_gpu_host])[0].contains("on one host"));
}
