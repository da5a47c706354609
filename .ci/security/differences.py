"""The intended differences from Kafka. Any other difference fails the stage."""
import re
from typing import NamedTuple


class Known(NamedTuple):
    """The patterns must match the whole of what the stage prints for a difference."""

    reason: str
    request: str
    user: str
    line: str

    def covers(self, request: str, user: str, line: str) -> bool:
        return all(map(re.fullmatch, (self.request, self.user, self.line), (request, user, line), strict=True))


KNOWN = [
    Known("Seedlog gives a refused producer's error also to the absent topics of its offsets",
          r"TxnOffsetCommit v4 \S+", r"admin|transaction\.Write_group\.Read_topic\.Read",
          r"Kafka .*-absent]\.partitions\[0]\.errorCode=3|Seedlog .*-absent]\.partitions\[0]\.errorCode=49"),
    Known("Seedlog reports no authorized operations for an absent topic",
          "DescribeTopicPartitions v0 names", ".*",
          r"Kafka .*-absent]\.topicAuthorizedOperations=\d+|Seedlog .*-absent]\.topicAuthorizedOperations=-2147483648"),
    Known("Seedlog reports no authorized operations for an absent group",
          "DescribeGroups v5 names", ".*",
          r"(Kafka .*-absent]\.authorizedOperations=\d+|Seedlog .*-absent]\.authorizedOperations=-2147483648)"),
    Known("Seedlog's refusal repeats the user names of the request, which Kafka leaves empty",
          "DescribeUserScramCredentials v0", ".*",
          r"(Kafka \.results|Seedlog \.results\[(none|absent)])\.errorCode=31"),
    Known("Seedlog answers once the topic is created, and Kafka at once with UNKNOWN_TOPIC_OR_PARTITION",
          "Metadata v13 create", r"admin|topic\.All(_topic\.Read\.deny)?|(topic|cluster)\.Create_topic\.Describe",
          r"(Kafka .*errorCode=3|Seedlog .*errorCode=[05]|.*Operations=-2147483648)"),
    Known("Seedlog has no share coordinator", r"\w+ v\d+ (all|topics)", ".*", r"Kafka .*\[__share_group_state.*"),
    Known("Seedlog assigns a topic at once, and Kafka after its share coordinator has initialized the topic",
          r"ShareGroupHeartbeat v1 \S+", ".*", r"Seedlog \.assignment\.topicPartitions\[id:(t-present|hidden)]"),
    Known("For a partition that the group was never assigned, Kafka has no entry or, if it is quick, a server error",
          r"ShareFetch v2 \S+", "admin",
          r"Seedlog \.responses\[id:\S+](\.partitions\[0]\.\w+Code=0)?|Kafka .*\.partitions\[0]\.errorCode=-1"),
    Known("Seedlog has one error for an acknowledgement without the lock",
          r"ShareAcknowledge v2 \S+", r"admin|.*group\.Read_topic\.Read",
          r"Kafka .*\.partitions\[0]\.errorCode=(3|42)|Seedlog .*\.partitions\[0]\.errorCode=121"),
    Known("Seedlog does not reveal the id of a denied topic",
          r"AlterShareGroupOffsets v0 g-queues-\$user", ".*",
          r"(Kafka \.responses\[(\S+) id:\2]|Seedlog \.responses\[\S+])(\.partitions\[0]\.errorCode=29)?"),
    Known("Seedlog does not look for the group if every topic is denied",
          r"DeleteShareGroupOffsets v0 g-queues-\$user", r"group\.(All|Delete)",
          r"Kafka \.errorCode=69|Seedlog \.(errorCode=0|responses\[\S+]\.errorCode=29)"),
]
