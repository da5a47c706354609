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
        return all(map(re.fullmatch, (self.request, self.user, self.line), (request, user, line)))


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
]
