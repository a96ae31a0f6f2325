"""Renders the Helm chart, and does with the result what a StatefulSet controller and a kubelet would."""
import base64
import json
import re
import subprocess

import yaml

import levada
from containers import Spec, image_defaults

CHART = levada.ROOT / "deploy/helm/levada"
NAMESPACE = "data"


def run(*words, values=None):
    command = [levada.TOOLS / "helm/bin/helm", *words, CHART, "--namespace", NAMESPACE, "--values", "-"]
    return subprocess.run(command, input=json.dumps(values or {}), capture_output=True, text=True, timeout=60, check=False)


def render(values, release="levada"):
    """{(kind, name): object}"""
    done = run("template", release, values=values)
    assert done.returncode == 0, done.stderr
    return {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(done.stdout) if each}


class Release:
    """`secrets` are those that exist outside of the chart, as {name: {key: bytes}}."""

    def __init__(self, network, values, secrets, name="levada"):
        self.network, self.name, self.secrets = network, name, dict(secrets)
        self._render(values)
        self.pods = [network.add(self._spec(index)) for index in range(self.set["spec"]["replicas"])]

    def _render(self, values):
        self.objects = render(values, self.name)
        self.set = self.objects["StatefulSet", self.name]
        (self.container,) = self.set["spec"]["template"]["spec"]["containers"]
        for (kind, name), each in self.objects.items():
            if kind == "Secret":
                self.secrets[name] = {key: base64.b64decode(value) for key, value in each.get("data", {}).items()}

    def _environment(self, pod):
        found = {}
        for variable in self.container["env"]:
            match variable:
                case {"value": value}:
                    value = re.sub(r"\$\((\w+)\)", lambda name: found[name[1]], value)
                case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}:
                    value = pod
                case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['topology.kubernetes.io/zone']"}}}:
                    value = f"zone-{pod.rsplit('-', 1)[1]}"
                case _:
                    source = variable["valueFrom"]["secretKeyRef"]
                    value = self.secrets[source["name"]][source["key"]].decode()
            found[variable["name"]] = value
        return found

    def _spec(self, index):
        pod, stateful, template = f"{self.name}-{index}", self.set["spec"], self.set["spec"]["template"]
        # What gives a pod its name before it is ready.
        headless = self.objects["Service", stateful["serviceName"]]["spec"]
        assert headless["clusterIP"] == "None" and headless["publishNotReadyAddresses"]
        names = [f"{pod}.{stateful['serviceName']}.{NAMESPACE}.svc.cluster.local"]
        for (kind, name), service in self.objects.items():
            if kind == "Service" and service["spec"]["selector"].items() <= template["metadata"]["labels"].items():
                names += [f"{name}.{NAMESPACE}.svc"]
        entrypoint, _, environment = image_defaults()
        spec = Spec(pod, names, entrypoint + self.container["args"], environment | self._environment(pod))
        claims = [claim["metadata"]["name"] for claim in stateful.get("volumeClaimTemplates", [])]
        volumes = {volume["name"]: volume for volume in template["spec"]["volumes"]}
        for mount in self.container["volumeMounts"]:
            name, path = mount["name"], mount["mountPath"]
            if name in claims:
                spec.volumes[path] = f"{name}-{pod}"
            else:
                spec.files[path] = {} if "emptyDir" in volumes[name] else self.secrets[volumes[name]["secret"]["secretName"]]
        return spec

    def probe(self, pod, kind):
        """The response to a readiness or liveness probe, or None."""
        get = self.container[f"{kind}Probe"]["httpGet"]
        (port,) = (each["containerPort"] for each in self.container["ports"] if each["name"] == get["port"])
        return pod.get(get["path"], get["scheme"].lower(), port)

    def wait_until_ready(self, *pods):
        for pod in pods or self.pods:
            levada.wait_for(lambda pod=pod: self.probe(pod, "readiness"), 120, lambda: f"the pod is ready\n{self.network.logs()}")

    def start(self):
        assert self.set["spec"]["podManagementPolicy"] == "Parallel"
        for pod in self.pods:
            pod.start()
        self.wait_until_ready()
        return self

    def upgrade(self, values, after_each):
        """A rolling update, without the pauses of preStop and minReadySeconds."""
        before = self.set["spec"]["template"]
        self._render(values)
        assert self.set["spec"]["template"] != before, "Kubernetes would restart nothing"
        for index, pod in reversed(list(enumerate(self.pods))):
            pod.stop()
            pod.spec = self._spec(index)
            self.wait_until_ready(pod.start())
            after_each()

    def add_pod(self, values):
        """The first step of an upgrade that raises `replicas` by one."""
        self._render(values)
        self.pods.append(self.network.add(self._spec(len(self.pods))).start())
        self.wait_until_ready(self.pods[-1])

    def status(self):
        """`kubectl exec ... levada cluster`"""
        done = self.pods[0].execute("levada", "cluster", "-o", "json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)
