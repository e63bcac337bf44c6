//! Suggests the ufw, firewalld, nft or iptables command that opens the gossip ports.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::config::paths::DaemonScope;
use crate::os::process::{privileges, tool};
use crate::os::shell;

/// Timeout for firewall tools.
const FIREWALL_COMMAND_TIMEOUT: Duration = Duration::from_millis(500);

/// The default and legacy iptables front ends.
const IPTABLES_PROGRAMS: [&str; 2] = ["iptables", "iptables-legacy"];

/// The command that opens `port` and `port + 1`.
pub(crate) fn open_ports_command(port: u16, scope: DaemonScope) -> String {
    let second_port = port + 1;
    let sudo = shell::sudo_prefix();
    if fs::read_to_string("/etc/ufw/ufw.conf").is_ok_and(|text| text.lines().any(|line| line.trim() == "ENABLED=yes")) {
        return format!("{sudo}ufw allow {port}:{second_port}/udp");
    }
    if Path::new("/usr/bin/firewall-cmd").exists()
        && tool::capture_output("firewall-cmd", &["--state"], FIREWALL_COMMAND_TIMEOUT).is_some()
    {
        return format!(
            "{sudo}firewall-cmd --permanent --add-port={port}-{second_port}/udp && {sudo}firewall-cmd --reload"
        );
    }

    let accept_rule = format!("udp dport {port}-{second_port} accept");
    let rules = tool::capture_output("nft", &["list", "ruleset"], FIREWALL_COMMAND_TIMEOUT);
    if let Some(chain) = rules.as_deref().and_then(find_blocking_nft_chain) {
        return format!("{sudo}nft insert rule {chain} {accept_rule}");
    }

    // nft does not list legacy iptables rules. Only root can list either kind.
    let mut has_listed_rules = rules.is_some();
    if privileges::current_uid() == 0 {
        for program in IPTABLES_PROGRAMS {
            let Some(output) = tool::capture_output(program, &["-S"], FIREWALL_COMMAND_TIMEOUT) else { continue };
            if iptables_blocks_input(&output) {
                return format!("{sudo}{program} -I INPUT -p udp --dport {port}:{second_port} -j ACCEPT");
            }
            has_listed_rules = true;
        }
    }

    if has_listed_rules {
        return format!(
            "open UDP {port}-{second_port} in the firewall between the hosts; no local rule blocks incoming traffic"
        );
    }
    match scope {
        DaemonScope::System => {
            format!(
                "sudo nft insert rule inet filter input {accept_rule}; run {} to find the exact chain",
                shell::sudo_peermon("doctor")
            )
        }
        // Under sudo, doctor would check the system daemon instead.
        DaemonScope::User => {
            format!("ask an administrator to allow incoming UDP ports {port} and {second_port} on this host")
        }
    }
}

/// An nftables or iptables chain.
#[derive(Debug, Default)]
struct FirewallChain<'a> {
    /// `FAMILY NAME`, for nftables only.
    table: &'a str,
    name: &'a str,
    /// Attached to the input hook.
    is_input_hook: bool,
    /// Has a drop or reject rule or policy.
    drops_packets: bool,
    /// Targets of its jump and goto rules.
    jump_targets: Vec<&'a str>,
}

/// The first input chain that drops packets, directly or through a jump.
fn find_chain_blocking_input<'a, 'b>(chains: &'b [FirewallChain<'a>]) -> Option<&'b FirewallChain<'a>> {
    chains.iter().filter(|chain| chain.is_input_hook).find(|entry_chain| {
        // Collect all chains that this one can reach through jumps, breadth first.
        let mut reachable_chains = vec![*entry_chain];
        let mut next_index = 0;
        while let Some(chain) = reachable_chains.get(next_index).copied() {
            let targets =
                chains.iter().filter(|target| target.table == chain.table && chain.jump_targets.contains(&target.name));
            let targets: Vec<_> =
                targets.filter(|target| reachable_chains.iter().all(|visited| visited.name != target.name)).collect();
            reachable_chains.extend(targets);
            next_index += 1;
        }
        reachable_chains.iter().any(|chain| chain.drops_packets)
    })
}

/// `FAMILY TABLE CHAIN` of the first blocking input chain in the output of `nft list ruleset`.
fn find_blocking_nft_chain(rules: &str) -> Option<String> {
    let mut table = "";
    let mut chains: Vec<FirewallChain<'_>> = Vec::new();
    for line in rules.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("table ") {
            table = name.trim_end_matches(['{', ' ']);
        } else if let Some(name) = line.strip_prefix("chain ") {
            chains.push(FirewallChain { table, name: name.trim_end_matches(['{', ' ']), ..FirewallChain::default() });
        } else if ["set ", "map ", "flowtable "].iter().any(|kind| line.starts_with(kind)) {
            // Not a chain: collect its lines in an unreachable placeholder.
            chains.push(FirewallChain { table, ..FirewallChain::default() });
        } else if let Some(chain) = chains.last_mut() {
            chain.is_input_hook |= line.contains("hook input") && line.contains("type filter");

            let unquoted_parts = line.split('"').step_by(2);
            let tokens: Vec<&str> = unquoted_parts.flat_map(|text| text.split([' ', ';', ',', ':'])).collect();
            // TCP-only rules, such as fail2ban's, do not affect gossip.
            let is_tcp_only = tokens.contains(&"tcp") && !tokens.contains(&"udp");
            if is_tcp_only {
                continue;
            }

            chain.drops_packets |= tokens.iter().any(|token| matches!(*token, "drop" | "reject"));
            let jump_targets = tokens.windows(2).filter(|pair| matches!(pair[0], "jump" | "goto"));
            chain.jump_targets.extend(jump_targets.map(|pair| pair[1]));
        }
    }

    find_chain_blocking_input(&chains).map(|chain| format!("{} {}", chain.table, chain.name))
}

/// Whether the output of `iptables -S` drops or rejects incoming packets.
fn iptables_blocks_input(rules: &str) -> bool {
    let mut chains: Vec<FirewallChain<'_>> = Vec::new();
    for line in rules.lines() {
        let tokens: Vec<&str> = line.split(' ').collect();
        match tokens[..] {
            ["-P", name, policy, ..] => {
                chains.push(FirewallChain {
                    name,
                    is_input_hook: name == "INPUT",
                    drops_packets: policy == "DROP",
                    ..FirewallChain::default()
                });
            }
            ["-N", name] => chains.push(FirewallChain { name, ..FirewallChain::default() }),
            ["-A", name, ..] if !line.contains(" -p tcp ") => {
                let jump_targets = tokens
                    .array_windows()
                    .filter(|[option, _]| matches!(*option, "-j" | "-g"))
                    .map(|[_, target]| *target);
                let Some(chain) = chains.iter_mut().find(|chain| chain.name == name) else { continue };
                chain.jump_targets.extend(jump_targets);
                chain.drops_packets |= ["DROP", "REJECT"].iter().any(|target| chain.jump_targets.contains(target));
            }
            _ => {}
        }
    }

    find_chain_blocking_input(&chains).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nftables_chain_that_blocks_input_is_found() {
        let accept_all_rules = "table inet filter {\n\tchain input {\n\t\ttype filter hook input priority filter; policy accept;\n\t}\n}\n";
        assert_eq!(find_blocking_nft_chain(accept_all_rules), None);
        assert_eq!(find_blocking_nft_chain(""), None);
        let blocking_rules = accept_all_rules.replace("policy accept", "policy drop");
        assert_eq!(find_blocking_nft_chain(&blocking_rules).as_deref(), Some("inet filter input"));
        let jumps = "table ip nat {\n\tchain PREROUTING {\n\t\ttype nat hook prerouting priority dstnat; policy accept;\n\t}\n}\n\
                     table ip lab {\n\tchain refuse {\n\t\treject\n\t}\n\tchain in {\n\
                     \t\ttype filter hook input priority 0; policy accept;\n\t\tjump refuse\n\t}\n}\n";
        assert_eq!(find_blocking_nft_chain(&format!("{accept_all_rules}{jumps}")).as_deref(), Some("ip lab in"));
        // Drops on another hook, for TCP only, or inside a comment.
        let output_hook = "\ttype filter hook output priority 0; policy drop;\n";
        for harmless in [output_hook, "\ttcp dport 22 drop\n", "\tudp dport 53 accept comment \"or drop\"\n"] {
            let chain = if harmless == output_hook { "output" } else { "input" };
            let hook =
                if harmless == output_hook { "" } else { "\ttype filter hook input priority 0; policy accept;\n" };
            let rules = format!("table inet lab {{\n\tchain {chain} {{\n\t{hook}\t{harmless}\t}}\n}}\n");
            assert_eq!(find_blocking_nft_chain(&rules), None, "{rules}");
        }
    }

    /// Docker's rules, as printed by `nft list ruleset`.
    const DOCKER: &str = "\
table ip nat {
	chain DOCKER {
		iifname \"docker0\" counter packets 0 bytes 0 return
	}
	chain PREROUTING {
		type nat hook prerouting priority dstnat; policy accept;
		fib daddr type local counter packets 7 bytes 420 jump DOCKER
	}
}
table ip filter {
	chain DOCKER {
		iifname != \"docker0\" oifname \"docker0\" counter packets 0 bytes 0 drop
	}
	chain DOCKER-ISOLATION-STAGE-1 {
		iifname \"docker0\" oifname != \"docker0\" counter packets 0 bytes 0 jump DOCKER-ISOLATION-STAGE-2
		counter packets 0 bytes 0 return
	}
	chain DOCKER-ISOLATION-STAGE-2 {
		oifname \"docker0\" counter packets 0 bytes 0 drop
		counter packets 0 bytes 0 return
	}
	chain FORWARD {
		type filter hook forward priority filter; policy drop;
		counter packets 0 bytes 0 jump DOCKER-ISOLATION-STAGE-1
		oifname \"docker0\" counter packets 0 bytes 0 jump DOCKER
	}
	chain INPUT {
		type filter hook input priority filter; policy accept;
		tcp dport 22 counter packets 0 bytes 0 jump f2b-sshd
	}
	chain f2b-sshd {
		ip saddr 192.0.2.7 counter packets 0 bytes 0 drop
	}
}
";

    #[test]
    fn firewall_check_ignores_docker_forward_rules() {
        assert_eq!(find_blocking_nft_chain(DOCKER), None);
        let rule = "\t\ttcp dport 22";
        let blocking_rules = DOCKER.replace(rule, &format!("\t\tudp dport 1-65535 drop\n{rule}"));
        assert_eq!(find_blocking_nft_chain(&blocking_rules).as_deref(), Some("ip filter INPUT"));
    }

    #[test]
    fn detects_iptables_blocking_by_policy_rule_or_jump() {
        let docker = "-P INPUT ACCEPT\n-P FORWARD DROP\n-P OUTPUT ACCEPT\n-N DOCKER\n-N lab\n\
                      -A FORWARD -o docker0 -j DOCKER\n-A DOCKER ! -i docker0 -o docker0 -j DROP\n";
        for (rules, is_blocked) in [
            ("", false),
            ("-A INPUT -p tcp -m tcp --dport 25 -j DROP\n", false),
            ("-A lab -j DROP\n", false),
            ("-A INPUT -i eth0 -j lab\n-A lab -j REJECT --reject-with icmp-port-unreachable\n", true),
            ("-A INPUT -j lab\n-A lab -j lab\n", false),
            ("-A INPUT -p udp -j DROP\n", true),
        ] {
            assert_eq!(iptables_blocks_input(&format!("{docker}{rules}")), is_blocked, "{rules}");
        }
        assert!(iptables_blocks_input(&docker.replace("INPUT ACCEPT", "INPUT DROP")));
        assert!(!iptables_blocks_input(""));
    }
}
