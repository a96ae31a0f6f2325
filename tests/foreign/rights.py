"""A node with users and ACLs, for the tests of the page and the command line."""
import subprocess

import requests
from confluent_kafka.admin import AclBinding, AdminClient

import levada

PASSWORD = "secret-of-the-test"
REST_USERS = {"boss": "admin", "operator": "operate", "viewer": "read"}


def start_node(daemons, group):
    """The Kafka user alice may read topics that begin with `orders`, and may not use `group`."""
    daemon = daemons(["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"])
    client = AdminClient({"bootstrap.servers": daemon.bootstrap})
    acls = [AclBinding("TOPIC", "orders", "PREFIXED", "User:alice", "*", "READ", "ALLOW"), AclBinding("GROUP", group, "LITERAL", "User:alice", "*", "ALL", "DENY")]
    for future in client.create_acls(acls).values():
        future.result(60)
    daemon.settings.append(f"rest.users.file={daemon.directory}/rest-users")
    for user in (["alice"], *([name, "--rest", role] for name, role in REST_USERS.items())):
        command = [daemon.binary, "users", "add", *user, "--password-file", "-", *daemon.command()[2:]]
        subprocess.run(command, input=PASSWORD, text=True, timeout=60, check=True)
    assert daemon.stop() == 0
    daemon.spawn()

    def ready():
        try:
            return requests.get(f"{daemon.rest_url}/health/ready", timeout=5).ok
        except OSError:
            return False
    levada.wait_for(ready, 60, daemon.log_tail)
    return daemon
