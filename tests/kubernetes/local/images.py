"""Writes an archive for `ctr images import` from programs on this machine: images.py workloads|control-plane FILE."""

import hashlib
import io
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

USER = 10001
REPOSITORY = Path(__file__).resolve().parents[3]


def layer(programs, links=None):
    """Returns a layer with the programs in /bin, their libraries, further names for them, and /data."""
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w", dereference=True) as tar, tempfile.TemporaryDirectory() as scratch:
        # ldd omits the loader of a program without libraries, which still needs it.
        needed = subprocess.run(["ldd", "/bin/sh", *programs], capture_output=True, text=True, check=False).stdout
        for library in sorted(set(re.findall(r"(/\S+) \(0x", needed))):
            # The loader has a fixed path, and finds the others in /lib.
            tar.add(library, library[1:] if "/ld-" in library else f"lib/{Path(library).name}")
        for program in map(Path, programs):
            stripped = Path(scratch, program.name)
            # Only ours have debug information, and strip cannot read some of the others.
            result = subprocess.run(["strip", "-o", stripped, program], capture_output=True, check=False)
            tar.add(program if result.returncode else stripped, f"bin/{program.name}")
        for name, target in (links or {}).items():
            link = tarfile.TarInfo(f"bin/{name}")
            link.type, link.linkname = tarfile.SYMTYPE, target
            tar.addfile(link)
        data = tarfile.TarInfo("data")
        data.type, data.mode, data.uid, data.gid = tarfile.DIRTYPE, 0o755, USER, USER
        tar.addfile(data)
    return content.getvalue()


def workloads():
    """Yields the names, the layer and the configuration of each image. Ours are configured as their Dockerfiles say."""
    programs = Path(os.environ["PROGRAMS"])
    user = f"{USER}:{USER}"
    server = {"Entrypoint": ["sisyphus"], "Cmd": ["serve"], "User": user, "WorkingDir": "/data", "Volumes": {"/data": {}}}
    version = re.search(r"^appVersion: (.*)", (REPOSITORY / "deploy/helm/sisyphus/Chart.yaml").read_text(), re.MULTILINE)
    ours = layer([programs / "sisyphus", programs / "sicli"], {"etcd": "sisyphus"})
    yield [f"sisyphus:{version[1]}", "sisyphus:test"], ours, server
    yield ["localhost/etcd:3.6.5-sisyphus"], ours, {"Cmd": ["etcd"]}
    tools = layer([shutil.which("busybox")], dict.fromkeys(["cat", "killall", "ls", "sh", "sleep"], "busybox"))
    yield ["busybox:stable", "localhost/pause:local"], tools, {"Entrypoint": ["sleep", "86400"], "User": user}
    if (programs / "sim").exists():
        yield ["sisyphus-sim:test"], layer([programs / "sim"]), {"Entrypoint": ["sim"], "User": user}
    if previous := os.environ.get("PREVIOUS"):
        yield ["sisyphus:previous"], layer([Path(previous, "sisyphus"), Path(previous, "sicli")]), server


def control_plane():
    parts = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"]
    version = re.match(r"v[\d.]+", subprocess.check_output(["kubeadm", "version", "--output", "short"], text=True))
    yield [f"localhost/{part}:{version[0]}" for part in parts], layer([shutil.which(part) for part in parts]), {}


def write(images, path):
    with tarfile.open(path, "w") as archive:

        def add(content, name=None):
            entry = tarfile.TarInfo(name or hashlib.sha256(content).hexdigest())
            entry.size = len(content)
            if entry.name not in archive.getnames():
                archive.addfile(entry, io.BytesIO(content))
            return entry.name

        manifest = []
        for names, content, settings in images:
            digest = add(content)
            configuration = {
                "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine],
                "os": "linux",
                "config": settings | {"Env": ["PATH=/bin"]},
                "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
            }
            manifest.append({"RepoTags": names, "Layers": [digest], "Config": add(json.dumps(configuration).encode())})
        add(json.dumps(manifest).encode(), "manifest.json")


write({"workloads": workloads, "control-plane": control_plane}[sys.argv[1]](), sys.argv[2])
