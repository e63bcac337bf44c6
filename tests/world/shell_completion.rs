//! What shells complete: each case as it would be typed, in real bash, zsh and fish; in bash on a terminal too.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::command::{Place, binary};
use crate::dns::server::is_installed;
use crate::fake_daemon::FakeDaemon;
use crate::rows::busy;
use crate::skip;

/// What is typed, the last word to be completed, and what is offered; where something stands before `…`, that is among it.
const CASES: &[(&str, &str)] = &[
    ("peermon que", "query"),
    ("peermon query --exc", "--exclude --exclude-self"),
    ("peermon query --policy c", "cpu classic"),
    ("peermon query --policy=c", "cpu classic"),
    ("autoMPIgen --policy=r", "random"),
    ("autoMPIgen --format=o", "openmpi"),
    ("peermon query --output j", "json"),
    ("peermon dns-update --family=b", "both"),
    ("peermon daemon --log d", "debug"),
    ("peermon daemon --log=w", "warn"),
    ("peermon daemon --interface l", "lo"),
    ("peermon daemon --interface=l", "lo"),
    // Lists, after commas too.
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
    // Hosts as ssh knows them: in the table, or in the user's network.
    ("peermon net up gra", "grace"),
    ("peermon net up ada gra", "grace"),
    ("peermon net up ada@gra", "ada@grace"),
    ("peermon net logs own", "ownhost"),
    ("peermon net down own", "ownhost"),
    ("peermon net add gra", "grace"),
    ("peermon net l", "logs"),
];

/// A home with all completions, a file, a network of two hosts, and a daemon that knows ada and grace.
struct Typist {
    place: Place,
    _daemon: Option<FakeDaemon>,
    socket: String,
}

impl Typist {
    fn new(daemon: Option<FakeDaemon>) -> Self {
        let place = Place::new();
        let home = place.home.path();
        fs::write(home.join("hostfile"), "").unwrap();
        fs::create_dir(home.join("bin")).unwrap();
        for name in ["peermon", "smarterSSH", "autoMPIgen"] {
            std::os::unix::fs::symlink(binary(), home.join("bin").join(name)).unwrap();
        }
        let network = home.join(".local/share/peermon/net");
        fs::create_dir_all(&network).unwrap();
        let text = r#"{"hosts": ["ownhost", "bob@other"], "port": 13000, "client_port": 13002, "ssh_args": []}"#;
        fs::write(network.join("network.json"), text).unwrap();
        let socket = daemon.as_ref().map_or("/nowhere.sock".to_owned(), |daemon| daemon.socket().display().to_string());
        Self { place, _daemon: daemon, socket }
    }

    fn with_hosts() -> Self {
        Self::new(Some(FakeDaemon::knowing(vec![busy("ada", 1.0, 8, 64), busy("grace", 2.0, 8, 64)])))
    }

    fn run(&self, shell: &str, script: &str, arguments: &[&str]) -> String {
        let home = self.place.home.path();
        let mut command = Command::new(shell);
        command.args(["-c", script]).args(arguments).current_dir(home).env_clear();
        command.env("HOME", home).env("TERM", "xterm").env("LC_ALL", "C.UTF-8").env("PEERMON_SOCKET", &self.socket);
        command.env("PATH", format!("{}:/usr/bin:/bin", home.join("bin").display()));
        let output = command.stdin(Stdio::null()).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{shell}: {arguments:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

fn completions() -> String {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("completions").to_str().unwrap().to_owned()
}

/// The words of `line` as bash gives them to a function: taken apart at `=`, `:` and `@`.
fn as_bash_has_them(line: &str) -> Vec<String> {
    let apart = line.replace('=', " = ").replace(':', " : ").replace('@', " @ ");
    let mut words: Vec<String> = apart.split_whitespace().map(str::to_owned).collect();
    if line.ends_with(' ') {
        words.push(String::new());
    }
    words
}

/// What takes the place of the last of bash's words, which is all that a function may say.
fn for_the_last_word(line: &str, whole: &str) -> String {
    let word = line.rsplit(' ').next().unwrap();
    let kept = word.rfind(['=', ':', '@']).map_or("", |place| &word[..=place]);
    let option = word.find('=').map_or("", |place| &word[..=place]);
    let replies = whole.split(' ').map(|reply| format!("{option}{reply}")[kept.len()..].to_owned());
    replies.collect::<Vec<_>>().join(" ")
}

#[test]
fn bash_completes_commands_options_values_lists_hosts_and_files() {
    let typist = Typist::with_hosts();
    let script = r#"source "$0/$1.bash"; function=_$1; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); COMP_LINE=none
        "$function" "$1" "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"; echo "${COMPREPLY[*]}""#;
    let folder = completions();
    for (line, expected) in CASES {
        let words = as_bash_has_them(line);
        let arguments: Vec<&str> = std::iter::once(folder.as_str()).chain(words.iter().map(String::as_str)).collect();
        let said = typist.run("bash", script, &arguments);
        assert_eq!(said.trim_end(), for_the_last_word(line, expected), "{line}");
    }
}

#[test]
fn where_no_daemon_answers_bash_offers_no_host_and_says_nothing() {
    let typist = Typist::new(None);
    let script = r#"source "$0/$1.bash"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); "_$1"; echo "${COMPREPLY[*]}""#;
    for line in ["peermon query --exclude ", "smarterSSH --exclude gra", "autoMPIgen --exclude ada,gra"] {
        let (folder, words) = (completions(), as_bash_has_them(line));
        let arguments: Vec<&str> = std::iter::once(folder.as_str()).chain(words.iter().map(String::as_str)).collect();
        assert_eq!(typist.run("bash", script, &arguments), "\n", "{line}");
    }
}

/// What stands on the line after a tab, on a terminal.
#[test]
fn on_a_terminal_bash_writes_out_what_is_meant() {
    if !is_installed("tmux") {
        return skip::because("no tmux here");
    }
    let typist = Typist::with_hosts();
    let server = format!("peermon-test-{}", std::process::id());
    let tmux = |arguments: &[&str]| {
        let home = typist.place.home.path();
        let mut command = Command::new("tmux");
        command.args(["-L", &server, "-f", "/dev/null"]).args(arguments).current_dir(home).env_clear();
        command.env("HOME", home).env("TERM", "xterm").env("LC_ALL", "C.UTF-8").env("PEERMON_SOCKET", &typist.socket);
        command.env("PATH", format!("{}:/usr/bin:/bin", home.join("bin").display()));
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    let folder = completions();
    fs::write(
        typist.place.home.path().join("rc"),
        format!("PS1='> '\nfor name in peermon smarterSSH autoMPIgen; do source {folder}/$name.bash; done\n"),
    )
    .unwrap();
    tmux(&["new-session", "-d", "-x", "150", "-y", "50", "bash --noprofile --rcfile rc -i"]);
    let last_line_is = |wanted: &str| {
        let begin = std::time::Instant::now();
        loop {
            let seen = tmux(&["capture-pane", "-p"]);
            let last = seen.lines().rev().find(|line| !line.is_empty()).unwrap_or_default().trim_end().to_owned();
            if last == wanted || begin.elapsed().as_secs() > 20 {
                assert_eq!(last, wanted, "{seen}");
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
    };
    for (typed, whole) in [
        ("peermon query --policy=ran", "> peermon query --policy=random"),
        ("peermon query --fields name,upt", "> peermon query --fields name,uptime_seconds"),
        ("peermon query --fields=name,upt", "> peermon query --fields=name,uptime_seconds"),
        ("smarterSSH --exclude=ada,gra", "> smarterSSH --exclude=ada,grace"),
        ("autoMPIgen -n 2 hostf", "> autoMPIgen -n 2 hostfile"),
        ("autoMPIgen ~/hostf", "> autoMPIgen ~/hostfile"),
        ("peermon net up ada@gra", "> peermon net up ada@grace"),
    ] {
        last_line_is(">");
        tmux(&["send-keys", "-l", typed]);
        tmux(&["send-keys", "Tab"]);
        last_line_is(whole);
        tmux(&["send-keys", "C-u"]);
        tmux(&["send-keys", "C-l"]);
    }
    tmux(&["kill-server"]);
}

#[test]
fn fish_completes_commands_options_values_lists_hosts_and_files() {
    if !is_installed("fish") {
        return skip::because("no fish here");
    }
    let typist = Typist::with_hosts();
    let script = "for name in peermon smarterSSH autoMPIgen; source $argv[1]/$name.fish; end
        for line in $argv[2..]; echo (complete -C $line | string replace -r '\\t.*' '' | string join ' '); end";
    let folder = completions();
    let arguments: Vec<&str> = std::iter::once(folder.as_str()).chain(CASES.iter().map(|(line, _)| *line)).collect();
    let said = typist.run("fish", script, &arguments);
    for ((line, expected), said) in CASES.iter().zip(said.lines()) {
        // What stands before a `=` is repeated.
        let option = line
            .rsplit(' ')
            .next()
            .unwrap()
            .find('=')
            .map_or("", |place| &line[line.rfind(' ').unwrap() + 1..][..=place]);
        let mut whole: Vec<String> = expected.split(' ').map(|word| format!("{option}{word}")).collect();
        let mut said: Vec<&str> = said.split(' ').collect();
        said.sort_unstable();
        whole.sort_unstable();
        assert_eq!(said, whole, "{line}");
    }
    assert_eq!(said.lines().count(), CASES.len());
}

/// A real line editor in a terminal of zsh's own: each line is typed, and after a tab a key tells what became of it.
const ZSH: &str = r#"
zmodload zsh/zpty
zpty shell zsh -f -i
# say LINE: typed, and heard to its end.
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
fn zsh_completes_commands_options_values_lists_hosts_and_files() {
    if !is_installed("zsh") {
        return skip::because("no zsh here");
    }
    let typist = Typist::with_hosts();
    let folder = completions();
    // Only what is completed to its end: what several could be begins a list.
    let cases: Vec<(&str, &str)> = CASES.iter().copied().filter(|(_, expected)| !expected.contains(' ')).collect();
    let arguments: Vec<&str> = ["zsh", &folder].into_iter().chain(cases.iter().map(|(line, _)| *line)).collect();
    let said = typist.run("zsh", ZSH, &arguments);
    for ((line, expected), said) in cases.iter().zip(said.lines()) {
        let word = line.rsplit(' ').next().unwrap();
        let option = word.find('=').map_or("", |place| &word[..=place]);
        let whole = format!("{}{option}{expected}", &line[..line.len() - word.len()]);
        // In a list, zsh goes on with a comma.
        assert_eq!(said.trim_end_matches([' ', ',']), whole, "{line}");
    }
    assert_eq!(said.lines().count(), cases.len(), "{said}");
}
