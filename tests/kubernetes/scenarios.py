"""What happens to a release, and what its cluster must make of it. Each scenario gets an empty namespace."""

import json
import os
import re
import secrets
import textwrap
import time

from harness import REPOSITORY, holds_for, image_values, run, wait_for

# Release 0.4.
PREVIOUS_COMMIT = "78a4106"


def create_secret(release, name):
    release.kubectl(f"create secret generic {name} --from-literal=secret={secrets.token_hex(16)}")


def change_secret(release, values):
    for step in ["accept", "send", "require"]:
        release.upgrade(values | {"clusterSecretStep": step})
        release.settle()


def assert_refused(release, values, reason):
    """The upgrade fails with this reason, and leaves the StatefulSet alone."""
    before = release.get("statefulset sisyphus")["metadata"]["generation"]
    assert release.upgrade(values, check=False).returncode != 0
    assert reason in release.kubectl("logs job/sisyphus-prepare")
    assert release.get("statefulset sisyphus")["metadata"]["generation"] == before


def restarts(release):
    """A healthy installation logs no warning. It survives the deletion of its leader, and of all its pods."""
    members = release.install({"history": 2_000_000, "limits": {"cache_bytes": 268_435_456}})
    assert "secret" in release.get("secret sisyphus-cluster-secret")["data"]
    with release.workload():
        release.kubectl(f"delete pod sisyphus-{release.leader()}")
        release.settle()
    lines = [line for ordinal in range(3) for line in release.log(ordinal).splitlines()]
    # A machine that runs other scenarios is rightly reported as slow.
    warnings = [line for line in lines if re.search(" (WARN|ERROR) ", line) and "::slow_" not in line]
    assert not warnings, "\n".join(warnings)
    with release.workload(may_fail=True, may_stall=True):
        release.kubectl(f"delete pod sisyphus-{release.leader()} --now")
        release.settle()
        release.kubectl("delete pod --selector app.kubernetes.io/name=sisyphus")
        assert release.settle() == members


def upgrade(release):
    """Release 0.4 is upgraded with its values, and waits while a member is down. Then it gets its first secret."""
    archive = release.scratch / "previous.tar"
    run("git", "archive", "--output", archive, PREVIOUS_COMMIT, "deploy")
    run("tar", "--extract", "--file", archive, "--directory", release.scratch)
    values = image_values(release.options.previous_image) | {"clusterSecret": "-"}
    members = release.install(values, chart=release.scratch / "deploy/helm/sisyphus")
    release.break_pod(0)
    with release.workload():
        release.upgrade(image_values(release.options.image))
        wait_for("the highest pod to wait", lambda: "the majority depends on this node" in release.log(2))
        release.kubectl("delete pod sisyphus-0")
        assert release.settle() == members
    create_secret(release, "own")
    with release.workload():
        assert_refused(release, {"clusterSecret": "own"}, "clusterSecretStep=accept")
        change_secret(release, {"clusterSecret": "own", "previousClusterSecret": "-"})
    assert "not authenticated" not in release.log(0)


def rotation(release):
    """The generated secret is replaced in three steps."""
    release.install()
    create_secret(release, "own")
    with release.workload():
        assert_refused(release, {"clusterSecret": "own", "clusterSecretStep": "send"}, "clusterSecretStep=accept")
        change_secret(release, {"clusterSecret": "own"})


def bad_setting(release):
    """A bad setting stops at the first pod. An old pod restarts with its own settings, and a correction completes."""
    release.install()
    with release.workload():
        release.upgrade({"limits": {"tick_ms": 0}})
        wait_for("the first pod to fail", lambda: "tick_ms" in release.log(2))
        release.kubectl("delete pod sisyphus-1 --wait=false")
        wait_for("the old pod to wait", lambda: "the majority depends on this node" in release.log(1))
    with release.workload(may_fail=True, may_stall=True):
        release.crash(0)
        wait_for("the old pod to serve again", lambda: release.sicli("put", "k", "v") is not None and release.is_ready(0))
    with release.workload():
        release.upgrade({"limits": {"tick_ms": 30}})
        release.settle()


def member_down(release):
    """A rollout waits while a member is down, and completes when it is back. The operator can end the wait."""
    members = release.install()
    release.break_pod(0)
    with release.workload():
        release.upgrade({"podLabels": {"build": 1_000_000}})
        wait_for("the highest pod to wait", lambda: "the majority depends on this node" in release.log(2))
        waiting = release.pod(2)["metadata"]["uid"]
        holds_for(20, "the highest pod waits", lambda: release.pod(2)["metadata"]["uid"] == waiting and release.is_ready(1))
        release.kubectl("delete pod sisyphus-0")
        assert release.settle() == members
    release.break_pod(0)
    release.upgrade({"podLabels": {"build": 2}})
    wait_for("the highest pod to wait", lambda: "the majority depends on this node" in release.log(2))
    release.kubectl("delete pod sisyphus-2 --now --timeout 40s")
    wait_for("the next pod to wait", lambda: "the majority depends on this node" in release.log(1))
    release.kubectl(f"delete namespace {release.namespace} --wait=false")
    release.kubectl("wait --for=delete pod/sisyphus-1 pod/sisyphus-2 --timeout 90s")


def scaling(release):
    """Members join and leave with their pods, by kubectl and by Helm. No replicas pause the cluster."""
    release.install()
    with release.workload():
        release.scale(5)
        # After kubectl has set the number, and with the volumes that the pods had before.
        for replicas in [3, 5]:
            release.upgrade({"replicas": replicas})
            assert len(release.settle()) == replicas
    with release.workload(may_fail=True):
        # This pod has no time to leave, so the leader removes its member.
        release.kubectl("scale statefulset/sisyphus --replicas=3")
        release.kubectl("delete pod sisyphus-4 --now")
        members = release.settle()
    release.scale(0)
    assert release.scale(3) == members
    release.kubectl("scale statefulset/sisyphus --replicas=4")
    run("helm", "rollback", "sisyphus", 1, "--kube-context", release.options.context, "--namespace", release.namespace)
    assert len(release.settle()) == 3


def volumes(release):
    """A pod returns as a new member without its volume, or after its removal. Without any volume, none founds a cluster."""
    members = release.install()
    with release.workload():
        release.lose_volumes(0)
        wait_for("another id", lambda: release.members(1).get("sisyphus-0") not in (None, members["sisyphus-0"]))
        release.settle()
    with release.workload(may_fail=True):
        release.sicli("cluster", "remove", "sisyphus-1")
        wait_for("another id", lambda: release.members().get("sisyphus-1") not in (None, members["sisyphus-1"]))
        release.settle()
    release.scale(0)
    release.lose_volumes(0, 1, 2)
    # The values of the installation, as a GitOps tool applies them again.
    release.upgrade({})
    wait_for("the pods to look for their cluster", lambda: all("not a member yet" in release.log(ordinal) for ordinal in range(3)))
    holds_for(10, "no pod is ready", lambda: not any(map(release.is_ready, range(3))))


def drain(release):
    """Every machine is drained in turn."""
    members = release.install({"podLabels": {"scenario": release.namespace}})
    with release.workload():
        for node in {release.pod(ordinal)["spec"]["nodeName"] for ordinal in range(3)}:
            try:
                release.kubectl(f"drain {node} --pod-selector scenario={release.namespace}")
            finally:
                release.kubectl(f"uncordon {node}")
        assert release.settle() == members


def restore(release):
    """After the loss of all volumes the pods begin with the last archived write, once."""
    release.shared_volume("backups")
    place = f"/backups/{release.namespace}"
    volume = {"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}
    release.install({"backup": {"to": place, "volumes": [volume], "volumeMounts": [{"name": "backups", "mountPath": "/backups"}]}})
    with release.workload():
        release.sicli("put", "k", "archived")
    keys = release.sicli("scan", "load-")
    written = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(time.time() + 1))

    def latest():
        found = json.loads(release.sicli("--output", "json", "backup", "list", place))
        complete = [backup for backup in found if backup["state"] == "complete"]
        release.sicli("put", "later", "")
        return complete and (complete[-1]["changes_until"] or "") > written and complete[-1]["name"]

    name = wait_for("an archive with every write", latest)
    release.scale(0)
    release.lose_volumes(0, 1, 2)
    release.upgrade({"backup": {"restore": name, "restoreUntil": "latest"}})
    members = release.settle()
    assert keys and release.sicli("scan", "load-") == keys
    with release.workload():
        release.sicli("put", "k", "present")
        release.lose_volumes(1)
        wait_for("another id", lambda: release.members().get("sisyphus-1") not in (None, members["sisyphus-1"]))
        release.settle()
    assert release.sicli("get", "k", pod=1) == "present"


def certificates(release):
    """With TLS, the backup Job presents a certificate of its own."""
    pki, pods = release.scratch / "pki", f"*.sisyphus-peers.{release.namespace}.svc"
    run(release.options.sicli, "cert", pki, "--hosts", f"{pods},sisyphus,localhost")
    for name in ["server", "client"]:
        files = {"tls.crt": f"{name}.pem", "tls.key": f"{name}-key.pem", "ca.crt": "ca.pem"}
        release.kubectl(f"create secret generic {name}", *[f"--from-file={key}={pki / file}" for key, file in files.items()])
    release.shared_volume("backups")
    backup = {"to": f"/backups/{release.namespace}", "schedule": "@yearly", "volumeMounts": [{"name": "backups", "mountPath": "/backups"}]}
    backup["volumes"] = [{"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}]
    tls = {"enabled": True, "secretName": "server", "clientCertAuth": True, "clientSecretName": "client"}
    release.install({"tls": tls, "backup": backup})
    assert len(release.scale(4)) == 4
    release.kubectl("create job backup --from cronjob/sisyphus-backup")
    wait_for("the backup", lambda: release.get("job backup")["status"].get("succeeded"))


def manual(release):
    """The tested commands of docs/kubernetes.md do what it says, on the plain manifests."""
    config = release.scratch / "kubeconfig"
    config.write_text(release.kubectl("config view --minify --flatten"))
    environment = os.environ | {"KUBECONFIG": str(config)}
    run("kubectl", "config", "set-context", "--current", "--namespace", release.namespace, env=environment)
    manifests = release.scratch / "k8s"
    manifests.mkdir()
    for file in (REPOSITORY / "deploy/k8s").iterdir():
        text = re.sub(r"image: sisyphus:\S+", f"image: {release.options.image}", file.read_text()).replace("cpu: 500m", "cpu: 50m")
        text = re.sub(r"(namespace|Namespace\nmetadata:\n  name): sisyphus", rf"\1: {release.namespace}", text)
        (manifests / file.name).write_text(text.partition("images:")[0])
    page = (REPOSITORY / "docs/kubernetes.md").read_text()
    blocks = re.findall(r"<!-- tested -->\n *```console\n(.*?)```", page, re.DOTALL)
    assert len(blocks) >= 8, "the page has lost its tested blocks"
    for block in map(textwrap.dedent, blocks):
        script = "\n".join(re.findall(r"^\$ (.*(?:\\\n.*)*)", block, re.MULTILINE))
        script = re.sub(r"deploy/k8s/?$", str(manifests), script, flags=re.MULTILINE)
        script = re.sub(r"registry\.example/sisyphus:\S+", release.options.image, script)
        output = run("bash", "-ec", script, env=environment)
        # Three dots stand for any text.
        for line in [line for line in block.splitlines() if line and not line.startswith(("$ ", "    "))]:
            assert re.search(re.escape(line).replace(r"\.\.\.", ".*"), output), f"the manual promises: {line}\n{output}"
    release.kubectl(f"apply --kustomize {manifests}")


def enlargement(release):
    """The volumes are enlarged as the manual says, and no pod restarts."""
    release.install()
    pods = [release.pod(ordinal)["metadata"]["uid"] for ordinal in range(3)]
    with release.workload():
        for ordinal in range(3):
            release.kubectl(f"patch pvc data-sisyphus-{ordinal} --patch", '{"spec":{"resources":{"requests":{"storage":"2Gi"}}}}')
        release.kubectl("delete statefulset sisyphus --cascade=orphan")
        release.upgrade({"storage": {"size": "2Gi"}})
        release.settle()
    assert [release.pod(ordinal)["metadata"]["uid"] for ordinal in range(3)] == pods


def campaign(release):
    """The Job of deploy/campaign divides a small range of seeds between two workers."""
    release.shared_volume("sisyphus-findings")
    job = (REPOSITORY / "deploy/campaign/job.yaml").read_text().split("---")[1]
    job = re.sub(r'(completions|parallelism): \d+', r"\1: 2", job).replace('"20"', '"2"').replace('cpu: "2"', "cpu: 50m")
    job = re.sub(r"\d+\.\.\d+", "0..20", job).replace("--dir, /findings", f"--dir, /findings/{release.namespace}")
    # An image of local programs does not know its commit.
    job = job.replace("[campaign,", "[campaign, --commit, test,")
    release.kubectl("create --filename -", stdin=job.replace("image: sisyphus-sim", f"image: {release.options.sim_image}"))
    wait_for("both workers", lambda: release.get("job sisyphus-campaign")["status"].get("completedIndexes") == "0,1")


ALL = [upgrade, manual, rotation, scaling, volumes, bad_setting, member_down, restarts, restore, certificates, enlargement, campaign, drain]

# They change nodes, so nothing runs beside them.
EXCLUSIVE = [drain]
