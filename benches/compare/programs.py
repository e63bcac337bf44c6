"""Finds, installs and runs the programs that the comparison needs."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]

# The Debian package of each program whose package has a different name.
PACKAGES = {"ip": "iproute2", "perf": "linux-perf", "gmond": "ganglia-monitor"}


def output(*command: str | Path, stdin: str = "") -> str:
    """Runs a command and returns its stdout. Raises OSError with its stderr if it fails."""
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise OSError(f"{command[0]} exited with status {result.returncode}: {result.stderr.strip()}")
    return result.stdout


def package_version(program: str) -> str:
    return " ".join(output("dpkg-query", "--show", PACKAGES.get(program, program)).split())


def executable(path: Path) -> Path:
    if not path.is_file() or not os.access(path, os.X_OK):
        raise RuntimeError(f"{path} is not an executable file")
    return path.resolve()


def peermon() -> Path:
    if configured := os.environ.get("PEERMON_BINARY"):
        return executable(Path(configured))
    target = Path(os.environ.get("CARGO_TARGET_DIR") or SOURCE / "target").resolve()
    build = ["cargo", "build", "--locked", "--profile", "dist", "--bin", "peermon", "--target-dir", str(target)]
    subprocess.run(build, cwd=SOURCE, check=True)
    return executable(target / "dist" / "peermon")


def install(programs: set[str]) -> None:
    """Installs the missing programs. Their services start neither now nor at the next boot."""
    missing = sorted(PACKAGES.get(program, program) for program in programs if not shutil.which(program))
    if not missing:
        return
    if not shutil.which("apt-get"):
        raise RuntimeError(f"these Debian packages are required: {' '.join(missing)}")
    print("installing", *missing, file=sys.stderr)
    script = '. .ci/tools.sh && apt_install "$@"'
    subprocess.run(["bash", "-c", script, "bash", *missing], cwd=SOURCE, stdout=sys.stderr, check=True)
    for package in missing:
        if Path("/etc/init.d", package).exists():
            output("update-rc.d", package, "disable")
