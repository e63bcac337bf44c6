# shellcheck shell=bash
# Tests that the checks of hosts.bash fail when a command does.

crash() { sh -c 'kill -KILL $$'; }

same "$(true)" ''
omits needle echo hay
has_no_panic <<<'peermon: no such job'

if same "$(crash)" ''; then exit 1; fi
if same "$(crash | grep -c needle)" 0; then exit 1; fi
if has_no_panic <<<'peermon: internal error: overflow' 2>/dev/null; then exit 1; fi
if omits needle crash; then exit 1; fi
if omits needle echo needle; then exit 1; fi
