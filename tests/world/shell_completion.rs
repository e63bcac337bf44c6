//! Completion in real bash, zsh and fish, and in bash on a terminal.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::command::{Sandbox, binary};
use crate::dns::server::is_installed;
use crate::fake_daemon::FakeDaemon;
use crate::rows::{host_with_load, with_all_facts};
use crate::skip;
use crate::support::records::Records;
use crate::support::wait::{ensure, eventually};

/// Command lines, each with the expected completions of its last word.
const CASES: &[(&str, &str)] = &[
    ("peermon que", "query"),
    ("peermon query --exc", "--exclude --exclude-self"),
    ("peermon query --policy c", "cpu classic"),
    ("peermon query --policy=c", "cpu classic"),
    ("autoMPIgen --policy=r", "random"),
    ("autoMPIgen -s c", "cores"),
    ("autoMPIgen --format=o", "openmpi"),
    ("peermon query --output j", "json"),
    ("peermon dns-update --family=b", "both"),
    ("peermon daemon --log d", "debug"),
    ("peermon daemon --log=w", "warn"),
    ("peermon daemon --interface l", "lo"),
    ("peermon daemon --interface=l", "lo"),
    // Lists, including after a comma.
    ("peermon query --fields uptime", "uptime_seconds"),
    ("peermon query --fields name,uptime", "name,uptime_seconds"),
    ("peermon query --fields=name,uptime", "name,uptime_seconds"),
    ("peermon query --exclude gra", "grace"),
    ("peermon query --exclude=gra", "grace"),
    ("smarterSSH --exclude ada,gra", "ada,grace"),
    ("smarterSSH -v -n 3 --exclude=ada,gra", "ada,grace"),
    ("autoMPIgen -q --exclude gra", "grace"),
    ("peermon dns-update --exclude ada,gra", "ada,grace"),
    // Files.
    ("autoMPIgen -n 20 hostf", "hostfile"),
    ("peermon mpigen hostf", "hostfile"),
    ("peermon daemon -f hostf", "hostfile"),
    ("peermon dns-update --key-file hostf", "hostfile"),
    ("peermon net up -f hostf", "hostfile"),
    // ssh destinations, from the host table or the user's private network.
    ("peermon net up gra", "grace"),
    ("peermon net up ada gra", "grace"),
    ("peermon net up ada@gra", "ada@grace"),
    ("peermon net logs own", "ownhost"),
    ("peermon net down own", "ownhost"),
    ("peermon net add gra", "grace"),
    ("peermon net lo", "logs"),
    // Hosts as arguments.
    ("peermon show gra", "grace"),
    ("peermon history gra", "grace"),
    ("peermon gpus ada gra", "grace"),
    ("peermon drain ada gra", "grace"),
    ("peermon undrain gra", "grace"),
    ("smarterSSH --host gra", "grace"),
    ("peermon ssh --host=gra", "grace"),
    ("peermon inventory --host gra", "grace"),
    // Words from the host table and the settings.
    ("peermon query --where uptime", "uptime_seconds"),
    ("peermon query --sort uptime", "uptime_seconds"),
    ("peermon query --sort name,label.ra", "name,label.rack"),
    ("peermon top --where label.ra", "label.rack"),
    ("peermon top --group ra", "rack"),
    ("peermon run --gpu t", "t4"),
    ("peermon query --pool bi", "big"),
    ("smarterSSH @bi", "@big"),
    ("peermon ssh -v @bi", "@big"),
    ("smarterSSH ada@bi", "ada@big"),
    ("peermon settings set gossip.interv", "gossip.interval"),
    ("peermon settings get gossip.interv", "gossip.interval"),
    // Jobs. Only the one named bert is unfinished.
    ("peermon logs kq3v", "kq3vx7ab"),
    ("peermon logs -f ber", "bert"),
    ("peermon wait bert mz2", "mz2hd5rt"),
    ("peermon wait --timeout 1m swe", "sweep"),
    ("peermon cancel kq3", "kq3vx7ab"),
    ("peermon cancel kq3vx7ab ber", "bert"),
    // A command and its arguments.
    ("peermon run --gpu 1 -- autoMPIg", "autoMPIgen"),
    ("peermon run -- cat hostf", "hostfile"),
    ("peermon workers -n 2 -- autoMPIg", "autoMPIgen"),
    ("smarterSSH -- autoMPIg", "autoMPIgen"),
];

/// A home directory with the executables, a file, three jobs, a private network of two hosts, and optionally a daemon.
struct ShellFixture {
    sandbox: Sandbox,
    _daemon: Option<FakeDaemon>,
    socket: String,
}

impl ShellFixture {
    fn new(daemon: Option<FakeDaemon>) -> Self {
        let sandbox = Sandbox::new().with_settings("[pool.big]\nwhere = 'cores > 4'\n");
        let home = sandbox.home.path();
        fs::write(home.join("hostfile"), "").unwrap();
        fs::create_dir(home.join("bin")).unwrap();
        for name in ["peermon", "smarterSSH", "autoMPIgen"] {
            std::os::unix::fs::symlink(binary(), home.join("bin").join(name)).unwrap();
        }
        let network = home.join(".local/share/peermon/net");
        fs::create_dir_all(&network).unwrap();
        let text = r#"{"hosts": ["ownhost", "bob@other"], "port": 13000, "client_port": 13002, "ssh_args": []}"#;
        fs::write(network.join("network.json"), text).unwrap();
        let records = Records::in_home(home);
        records.add("kq3vx7ab", "bert");
        for (id, name) in [("kq3zzzzz", "swe$(echo${IFS}unsafe)"), ("mz2hd5rt", "sweep")] {
            records.add(id, name).start("node3").end("done", Some(0), 60);
        }
        let socket = daemon.as_ref().map_or("/nowhere.sock".to_owned(), |daemon| daemon.socket().display().to_string());
        Self { sandbox, _daemon: daemon, socket }
    }

    fn with_hosts() -> Self {
        let mut ada = with_all_facts(host_with_load("ada", 1.0, 8, 64));
        ada.labels = vec!["rack=7".parse().unwrap()];
        Self::new(Some(FakeDaemon::with_hosts(vec![ada, host_with_load("grace", 2.0, 8, 64)])))
    }

    fn run(&self, shell: &str, script: &str, arguments: &[&str]) -> String {
        let home = self.sandbox.home.path();
        let mut command = Command::new(shell);
        command.args(["-c", script]).args(arguments).current_dir(home).env_clear();
        command.env("HOME", home).env("TERM", "xterm").env("LC_ALL", "C.UTF-8").env("PEERMON_SOCKET", &self.socket);
        command.env("PATH", format!("{}:/usr/bin:/bin", home.join("bin").display()));
        let output = command.stdin(Stdio::null()).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{shell}: {arguments:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

fn completions_dir() -> String {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("completions").to_str().unwrap().to_owned()
}

/// Splits `line` as bash does for a completion function: at spaces, `=`, `:` and `@`.
fn split_like_bash(line: &str) -> Vec<String> {
    let spaced = line.replace('=', " = ").replace(':', " : ").replace('@', " @ ");
    let mut words: Vec<String> = spaced.split_whitespace().map(str::to_owned).collect();
    if line.ends_with(' ') {
        words.push(String::new());
    }
    words
}

/// Converts the expected completions to bash's replies, which replace only the last of bash's words.
fn expected_bash_replies(line: &str, completions: &str) -> String {
    let word = line.rsplit(' ').next().unwrap();
    let unchanged_prefix = word.rfind(['=', ':', '@']).map_or("", |index| &word[..=index]);
    let option = word.find('=').map_or("", |index| &word[..=index]);
    let replies = completions.split(' ').map(|reply| format!("{option}{reply}")[unchanged_prefix.len()..].to_owned());
    replies.collect::<Vec<_>>().join(" ")
}

#[test]
fn bash_offers_expected_completions() {
    let fixture = ShellFixture::with_hosts();
    let script = r#"COMP_LINE=$1; shift; source "$0/$1.bash"; function=_$1; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        "$function" "$1" "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"; echo "${COMPREPLY[*]}""#;
    let dir = completions_dir();
    for (line, expected) in CASES {
        let words = split_like_bash(line);
        let arguments: Vec<&str> = [dir.as_str(), line].into_iter().chain(words.iter().map(String::as_str)).collect();
        let output = fixture.run("bash", script, &arguments);
        assert_eq!(output.trim_end(), expected_bash_replies(line, expected), "{line}");
    }
}

#[test]
fn bash_silently_offers_no_hosts_without_daemon() {
    let fixture = ShellFixture::new(None);
    let script = r#"source "$0/$1.bash"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); "_$1"; echo "${COMPREPLY[*]}""#;
    for line in ["peermon query --exclude ", "smarterSSH --exclude gra", "autoMPIgen --exclude ada,gra"] {
        let (dir, words) = (completions_dir(), split_like_bash(line));
        let arguments: Vec<&str> = std::iter::once(dir.as_str()).chain(words.iter().map(String::as_str)).collect();
        assert_eq!(fixture.run("bash", script, &arguments), "\n", "{line}");
    }
}

/// Checks the command line after Tab is pressed.
#[test]
fn bash_tab_completes_line_on_terminal() {
    if !is_installed("tmux") {
        return skip::because("tmux is not installed");
    }
    let fixture = ShellFixture::with_hosts();
    let server = format!("peermon-test-{}", std::process::id());
    let tmux = |arguments: &[&str]| {
        let home = fixture.sandbox.home.path();
        let mut command = Command::new("tmux");
        command.args(["-L", &server, "-f", "/dev/null"]).args(arguments).current_dir(home).env_clear();
        command.env("HOME", home).env("TERM", "xterm").env("LC_ALL", "C.UTF-8").env("PEERMON_SOCKET", &fixture.socket);
        command.env("PATH", format!("{}:/usr/bin:/bin", home.join("bin").display()));
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    let dir = completions_dir();
    fs::write(
        fixture.sandbox.home.path().join("rc"),
        format!("PS1='> '\nfor name in peermon smarterSSH autoMPIgen; do source {dir}/$name.bash; done\n"),
    )
    .unwrap();
    tmux(&["new-session", "-d", "-x", "150", "-y", "50", "bash --noprofile --rcfile rc -i"]);
    let wait_for_last_line = |expected: &str| {
        eventually(|| {
            let screen = tmux(&["capture-pane", "-p"]);
            let last_line = screen.lines().rev().find(|line| !line.is_empty()).unwrap_or_default().trim_end();
            ensure(last_line == expected, format_args!("expected '{expected}':\n{screen}"))
        });
    };
    for (input, completed) in [
        ("peermon query --policy=ran", "> peermon query --policy=random"),
        ("peermon query --fields name,upt", "> peermon query --fields name,uptime_seconds"),
        ("peermon query --fields=name,upt", "> peermon query --fields=name,uptime_seconds"),
        ("smarterSSH --exclude=ada,gra", "> smarterSSH --exclude=ada,grace"),
        ("autoMPIgen -n 2 hostf", "> autoMPIgen -n 2 hostfile"),
        ("autoMPIgen ~/hostf", "> autoMPIgen ~/hostfile"),
        ("peermon net up ada@gra", "> peermon net up ada@grace"),
        ("smarterSSH @", "> smarterSSH @big"),
        ("peermon ssh -v @b", "> peermon ssh -v @big"),
        ("peermon run autoMPIg", "> peermon run autoMPIgen"),
        ("peermon run cat hostf", "> peermon run cat hostfile"),
        ("peermon query --json > hostf", "> peermon query --json > hostfile"),
        ("peermon query >>hostf", "> peermon query >>hostfile"),
        ("peermon show 2> ~/hostf", "> peermon show 2> ~/hostfile"),
        ("smarterSSH -- <hostf", "> smarterSSH -- <hostfile"),
        ("peermon query >out --policy=ran", "> peermon query >out --policy=random"),
    ] {
        wait_for_last_line(">");
        tmux(&["send-keys", "-l", input]);
        tmux(&["send-keys", "Tab"]);
        wait_for_last_line(completed);
        tmux(&["send-keys", "C-u"]);
        tmux(&["send-keys", "C-l"]);
    }
    tmux(&["kill-server"]);
}

#[test]
fn fish_offers_expected_completions() {
    if !is_installed("fish") {
        return skip::because("fish is not installed");
    }
    let fixture = ShellFixture::with_hosts();
    let script = "for name in peermon smarterSSH autoMPIgen; source $argv[1]/$name.fish; end
        for line in $argv[2..]; echo (complete -C $line | string replace -r '\\t.*' '' | string join ' '); end";
    let dir = completions_dir();
    let arguments: Vec<&str> = std::iter::once(dir.as_str()).chain(CASES.iter().map(|(line, _)| *line)).collect();
    let output = fixture.run("fish", script, &arguments);
    for ((line, expected), offered) in CASES.iter().zip(output.lines()) {
        // fish repeats the text before `=` in each completion.
        let option = line
            .rsplit(' ')
            .next()
            .unwrap()
            .find('=')
            .map_or("", |index| &line[line.rfind(' ').unwrap() + 1..][..=index]);
        let mut completed: Vec<String> = expected.split(' ').map(|word| format!("{option}{word}")).collect();
        let mut offered: Vec<&str> = offered.split(' ').collect();
        offered.sort_unstable();
        completed.sort_unstable();
        assert_eq!(offered, completed, "{line}");
    }
    assert_eq!(output.lines().count(), CASES.len());
}

/// Runs zsh's line editor on a pseudo-terminal. It types each line and Tab, then a key that prints the buffer.
const ZSH_DRIVER: &str = r#"
zmodload zsh/zpty
zpty shell zsh -f -i
# say LINE: runs LINE and waits for it to finish.
say() { zpty -w shell "$1; print don''e" && zpty -r shell seen '*done*' }
say "PS1= PS2= LISTMAX=1000; fpath=($1 \$fpath); bindkey '^I' complete-word"
say "autoload -U compinit; compinit -u -D"
say "told() { print -rn -- \"<<\$BUFFER>>\"; BUFFER= }; zle -N told; bindkey '^X' told"
shift
for line; do
    zpty -w -n shell "$line"$'\t\x18'
    zpty -r shell seen '*<<*>>*'
    seen=${seen##*<<}
    print -r -- "${seen%%>>*}"
done
zpty -d shell
"#;

#[test]
fn zsh_offers_expected_completions() {
    if !is_installed("zsh") {
        return skip::because("zsh is not installed");
    }
    let fixture = ShellFixture::with_hosts();
    let dir = completions_dir();
    // Test only unambiguous cases, because zsh shows a list for the others.
    let cases: Vec<(&str, &str)> = CASES.iter().copied().filter(|(_, expected)| !expected.contains(' ')).collect();
    let arguments: Vec<&str> = ["zsh", &dir].into_iter().chain(cases.iter().map(|(line, _)| *line)).collect();
    let output = fixture.run("zsh", ZSH_DRIVER, &arguments);
    for ((line, expected), buffer) in cases.iter().zip(output.lines()) {
        let word = line.rsplit(' ').next().unwrap();
        let option = word.find('=').map_or("", |index| &word[..=index]);
        let completed = format!("{}{option}{expected}", &line[..line.len() - word.len()]);
        // zsh appends a comma to a list item.
        assert_eq!(buffer.trim_end_matches([' ', ',']), completed, "{line}");
    }
    assert_eq!(output.lines().count(), cases.len(), "{output}");
}
