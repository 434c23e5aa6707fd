"""A namespace with a release of the chart, its operator, and clients whose history is checked."""

import json
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
CHART = REPOSITORY / "deploy/helm/sisyphus"

# The longest wait for anything, in seconds. A rollout of three pods takes one minute on a quiet machine.
PATIENCE_S = 480

# The longest time without a successful write while a majority runs: an election and a retry, on a busy machine.
GAP_MAX_S = 6

RESTRICTED_POD = {"runAsNonRoot": True, "runAsUser": 10001, "fsGroup": 10001, "seccompProfile": {"type": "RuntimeDefault"}}
RESTRICTED = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}


class CommandFailed(AssertionError):
    pass


def run(*command, stdin=None, check=True, env=None):
    """Runs a command in the repository. Returns its output; without `check`, the whole result."""
    command = [str(part) for part in command]
    done = subprocess.run(
        command, input=stdin, capture_output=True, text=True, timeout=2 * PATIENCE_S, cwd=REPOSITORY, env=env, check=False
    )
    if check and done.returncode != 0:
        raise CommandFailed(f"{' '.join(command)}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout if check else done


def wait_for(what, condition):
    """Returns the first true result of `condition`. A command that fails counts as false."""
    deadline, last = time.monotonic() + PATIENCE_S, ""
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except CommandFailed as error:
            last = str(error)
        time.sleep(2)
    raise AssertionError(f"waited {PATIENCE_S} s for {what}\n{last}")


def holds_for(seconds, what, condition):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        assert condition(), what
        time.sleep(2)


def image_values(image):
    repository, tag = image.rsplit(":", 1)
    return {"image": {"repository": repository, "tag": tag}}


class Release:
    """The release `sisyphus` in a namespace of its own. Every command must succeed."""

    def __init__(self, options, namespace, scratch):
        self.options, self.namespace, self.scratch = options, namespace, scratch

    def kubectl(self, line, *more, **how):
        return run("kubectl", "--context", self.options.context, "--namespace", self.namespace, *line.split(), *more, **how)

    def get(self, what):
        return json.loads(self.kubectl(f"get {what} --output json"))

    def create(self, *objects):
        self.kubectl("create --filename -", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def helm(self, verb, values, *more, chart=CHART, check=True):
        """Installs or upgrades. The values come from a file, in which Helm reads numbers as floats."""
        where = ["--kube-context", self.options.context, "--namespace", self.namespace, "--timeout", f"{PATIENCE_S}s"]
        return run("helm", verb, "sisyphus", chart, *where, "--values", "-", *more, stdin=json.dumps(values), check=check)

    def install(self, values=None, chart=CHART):
        small = {"resources": {"requests": {"cpu": "50m", "memory": "128Mi"}}, "storage": {"size": "1Gi"}}
        self.helm("install", image_values(self.options.image) | small | (values or {}), chart=chart)
        return self.settle()

    def upgrade(self, values, check=True):
        return self.helm("upgrade", values, "--reuse-values", check=check)

    def pod(self, ordinal):
        return self.get(f"pod sisyphus-{ordinal}")

    def is_ready(self, ordinal):
        conditions = self.pod(ordinal)["status"].get("conditions", [])
        return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)

    def log(self, ordinal):
        return self.kubectl(f"logs sisyphus-{ordinal} --container sisyphus")

    def sicli(self, *args, pod=0):
        return self.kubectl(f"exec sisyphus-{pod} --container sisyphus -- sicli --timeout 10s", *args)

    def members(self, pod=0):
        """Returns the id of each voter by its name, or nothing while there is a learner."""
        members = json.loads(self.sicli("cluster", "members", "--output", "json", pod=pod))["members"]
        return {} if any(member["learner"] for member in members) else {member["name"]: member["id"] for member in members}

    def leader(self):
        def leads(ordinal):
            return json.loads(self.sicli("cluster", "status", "--output", "json", pod=ordinal))[0]["role"] == "leader"

        return wait_for("a leader", lambda: list(filter(leads, range(3))))[0]

    def settle(self):
        """Waits until exactly the wanted pods exist, have the latest template, are ready and vote. Returns the members."""

        def is_settled():
            workload = self.get("statefulset sisyphus")
            wanted, status = workload["spec"]["replicas"], workload["status"]
            counts = {status.get(count, 0) for count in ["replicas", "updatedReplicas", "availableReplicas"]}
            if counts != {wanted} or status["observedGeneration"] != workload["metadata"]["generation"]:
                return None
            members = self.members() if wanted else {}
            return set(members) == {f"sisyphus-{ordinal}" for ordinal in range(wanted)} and [members]

        return wait_for("the end of the rollout", is_settled)[0]

    def scale(self, replicas):
        self.kubectl(f"scale statefulset/sisyphus --replicas={replicas}")
        return self.settle()

    def break_pod(self, ordinal):
        """Keeps a member down until its pod is deleted."""
        self.kubectl(f"set image pod/sisyphus-{ordinal} sisyphus=localhost/missing:1")
        wait_for("the member to be down", lambda: "running" not in self.pod(ordinal)["status"]["containerStatuses"][0]["state"])
        wait_for("the StatefulSet to notice", lambda: self.get("statefulset sisyphus")["status"]["readyReplicas"] == 2)

    def crash(self, ordinal):
        """Ends a server from a second container, so that the kubelet restarts it in the same pod."""
        tools = f"--image {self.options.tools_image} --target sisyphus --profile restricted"
        # The first process of a container ignores SIGKILL from inside. A second signal makes the server end at once.
        self.kubectl(f"debug sisyphus-{ordinal} {tools} -- sh -c", "kill 1; sleep 2; kill 1")
        wait_for("the restart", lambda: self.pod(ordinal)["status"]["containerStatuses"][0]["restartCount"] > 0)

    def lose_volumes(self, *ordinals):
        self.kubectl("delete --wait=false pvc", *[f"data-sisyphus-{ordinal}" for ordinal in ordinals])
        self.kubectl("delete --ignore-not-found pod", *[f"sisyphus-{ordinal}" for ordinal in ordinals])

    def shared_volume(self, claim):
        """Creates a claim that all pods can mount, on a folder that all nodes share."""
        size, modes = {"storage": "1Gi"}, {"accessModes": ["ReadWriteMany"], "storageClassName": ""}
        volume = modes | {"capacity": size, "hostPath": {"path": self.options.shared_dir, "type": "Directory"}}
        spec = modes | {"volumeName": self.namespace, "resources": {"requests": size}}
        self.create(
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": self.namespace}, "spec": volume},
            {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": claim}, "spec": spec},
        )

    @contextmanager
    def workload(self, *, may_fail=False, may_stall=False):
        """Runs clients through the Service. Their history must be linearizable.

        As etcd's clients do, they never repeat a write of unknown outcome. Unless `may_fail`, every request must succeed.
        """
        record = "--endpoints sisyphus:2379 --output json --timeout 10s workload --api etcd --clients 3 --keys 20 --duration 60m"
        shared = {"securityContext": RESTRICTED, "volumeMounts": [{"name": "history", "mountPath": "/history"}]}
        clients = {"name": "clients", "image": self.options.image, "command": ["sicli", *record.split(), "--record", "/history/file"]}
        tools = {"name": "tools", "image": self.options.tools_image, "command": ["sleep", "3600"]}
        spec = {
            # The limit keeps the history small.
            "containers": [shared | clients | {"resources": {"limits": {"cpu": "30m"}}}, shared | tools],
            "volumes": [{"name": "history", "emptyDir": {}}],
            "securityContext": RESTRICTED_POD,
            "restartPolicy": "Never",
            "shareProcessNamespace": True,
            "terminationGracePeriodSeconds": 1,
        }
        self.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "load", "labels": {"sisyphus-client": "true"}}, "spec": spec})
        wait_for("the first writes", lambda: self.kubectl("exec load --container tools -- sh -c", "test -s /history/file") == "")
        yield
        self.kubectl("exec load --container tools -- killall -INT sicli")
        report = wait_for("the clients' report", lambda: self.kubectl("logs load --container clients"))
        history = self.scratch / f"history-{time.time_ns()}.jsonl"
        history.write_text(self.kubectl("exec load --container tools -- cat /history/file"))
        self.kubectl("delete pod load")
        run(self.options.sicli, "check", history)
        events = [json.loads(line) for line in history.read_text().splitlines()[1:]]
        failed = [event for event in events if event["kind"] not in ("invoke", "ok")]
        assert may_fail or not failed, f"{len(failed)} requests have failed: {report}"
        written = [event["time_us"] for event in events if event["kind"] == "ok" and event["call"] == "put"]
        gap_s = max(later - earlier for earlier, later in zip(written, [*written[1:], events[-1]["time_us"]], strict=True)) / 1e6
        assert may_stall or gap_s < GAP_MAX_S, f"no write succeeded for {gap_s:.1f} s: {report}"

    def save_logs(self):
        """Writes what explains a failure to the scratch folder."""
        (self.scratch / "objects.txt").write_text(self.kubectl("describe all,pvc,configmap", check=False).stdout)
        for pod in self.kubectl("get pods --output name", check=False).stdout.split():
            log = self.kubectl(f"logs {pod} --all-containers", check=False).stdout
            (self.scratch / f"{Path(pod).name}.log").write_text(log)
