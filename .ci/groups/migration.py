"""A group goes from the classic protocol to KIP-848 and back, one member at a time, while records flow."""
import signal

from broker import wait_until


def replace_members(scene, client):
    """The group's type after each member's replacement."""
    types = []
    for old in list(scene.members):
        scene.join(client)
        scene.settle()
        scene.send_off(old, signal.SIGTERM)
        old.ended(0)
        types.append(scene.settle().type)
        scene.go_on()
    return types


def run(scene):
    scene.open(30_000, {"group.initial.rebalance.delay.ms": 0})
    # Three and one newcomer, so that everyone owns a partition whenever the group has settled.
    scene.begin("confluent", 3)
    assert scene.group().type == "classic"
    floors = scene.committed()
    up = replace_members(scene, "confluent-848")
    assert up == ["consumer"] * 3, up
    down = replace_members(scene, "confluent")
    assert down[:2] == ["consumer"] * 2, down
    wait_until("a classic group", lambda: scene.settle().type == "classic")
    return f"classic, consumer, classic in {len(up + down)} replacements, {scene.end(floors)}"
