//! The meaning of `--gpu`.

use peermon::facts::{Gpu, GpuUnusable, GpuVendor, GpuWish};

use super::{busy, host, idle, matching};

#[test]
fn common_spellings_match() {
    let host = host(vec![idle("GeForce RTX 4090", 24_564); 2]);
    let accepted = "1|2|24G|2x24G|20g|24GB|2 x 20G|4090|2x4090|rtx4090|RTX-4090|rtx4090:2|gpu:4090:2|GPU:4090:2|gpu:2|rtx40*|*rtx*|\
                    nvidia|nvidia rtx 4090|NVIDIA GeForce RTX 4090";
    for request in accepted.split('|') {
        assert_eq!(matching(&host, request), 0b11, "{request}");
        let parsed: GpuWish = request.parse().unwrap();
        assert_eq!(parsed.to_string().parse(), Ok(parsed));
    }
    for request in ["3", "25G", "30000m", "2x3090", "1x5090", "rtx409", "4090:3", "amd", "a100"] {
        assert_eq!(matching(&host, request), 0, "{request}");
    }
}

#[test]
fn similar_models_are_distinguished() {
    let models = ["A10", "A100 80GB PCIe", "RTX A1000", "L4", "L40S", "GeForce RTX 3080 Ti", "RX 7900 XTX"];
    for (slot, request) in ["a10", "a100", "a1000", "l4", "l40s", "3080ti", "7900xtx"].into_iter().enumerate() {
        assert_eq!(matching(&host(models.map(|model| idle(model, 8_192)).to_vec()), request), 1 << slot, "{request}");
    }
}

#[test]
fn mistakes_are_explained() {
    let error = |request: &str| request.parse::<GpuWish>().expect_err(request).to_string();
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
fn idle_cards_match_their_sold_size() {
    for (mib, sold) in
        [(24_564, 24), (23_034, 24), (46_068, 48), (15_360, 16), (11_264, 11), (81_559, 80), (143_771, 141)]
    {
        let host = host(vec![idle("X", mib)]);
        assert_eq!([sold, sold + 1].map(|size| matching(&host, &format!("{size}G"))), [1, 0], "{mib} MiB");
    }
    let partly_used = host(vec![Gpu { memory_free_bytes: Some(19 << 30), ..idle("X", 24_564) }]);
    assert_eq!(["18G", "20G"].map(|request| matching(&partly_used, request)), [1, 0]);
}

#[test]
fn several_gpus_are_whole_cards_unless_mig_is_named() {
    let host = host([vec![idle("A100 MIG 3g.20gb", 19_968); 2], vec![idle("A100", 40_960); 2]].concat());
    let masks = ["1", "2", "2xa100", "3", "2xmig", "3g.20gb:2"].map(|request| matching(&host, request));
    assert_eq!(masks, [0b1111, 0b1100, 0b1100, 0, 0b0011, 0b0011]);
}

#[test]
fn vendors_are_not_mixed() {
    let radeon = Gpu { vendor: GpuVendor::Amd, ..idle("Radeon RX 7900 XT", 20_464) };
    let both = host(vec![idle("T4", 15_360), radeon.clone()]);
    assert_eq!(["1", "2", "20G"].map(|request| matching(&both, request)), [0b01, 0, 0b10]);
    let waiting = "1".parse::<GpuWish>().unwrap().even_busy();
    assert_eq!(waiting.places(&host(vec![busy("T4", 15_360, "ada"), radeon])), 0b10);
}

#[test]
fn only_working_gpus_are_awaited() {
    let t4 = || idle("T4", 15_360);
    let request = |text: &str| text.parse::<GpuWish>().unwrap();
    let one_left = host(vec![t4().into_unusable(GpuUnusable::Failed), busy("T4", 15_360, "ada")]);
    assert_eq!((request("1").fits(&one_left), request("16G").even_busy().places(&one_left)), (Some(false), 0b10));
    assert_eq!(request("2").even_busy().fits(&one_left), Some(false));
    assert_eq!(request("1").fits(&host(vec![Gpu { free: None, ..t4() }])), None);
    assert_eq!(request("1").fits(&host(vec![Gpu { closed: true, ..t4() }])), Some(false));
}

#[test]
fn refusal_says_that_gpus_must_share_a_host() {
    let single = host(vec![idle("RTX 4090", 24_564)]);
    let filter: peermon::scheduler::placement::Filter = "gpu(2x24G)".parse().unwrap();
    assert!(filter.counts(&[&single, &single])[0].contains("on one host"));
}
