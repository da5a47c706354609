"""Two campaigns of power.py, for the run that decides on every commit: short.py BROKER [SEED]"""
import os
import random
import sys

from power import SMALL_SEGMENTS, campaign, control

if __name__ == "__main__":
    binary, seed = os.path.abspath(sys.argv[1]), int(sys.argv[2]) if sys.argv[2:] else random.randrange(1 << 32)
    print(f"   seed {seed}")
    # Kafka's config for fewer syncs must have no effect.
    configs = [*SMALL_SEGMENTS, ("flush.messages", "1000000")]
    lost = campaign(binary, "synced", configs, images=60, seed=seed, rounds=300)
    assert not lost, lost[:10]
    control(binary, seed)
