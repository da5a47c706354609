"""The story of faults.py, for the run that decides on every commit: short.py SEEDLOG SECONDS"""
import faults
import traffic

if __name__ == "__main__":
    # With several batches in flight while leaders move, librdkafka may write one twice (docs/corner-cases.md), or
    # acknowledge one without its offset. Either would fail the judge through no fault of the brokers.
    traffic.IMPATIENT["max.in.flight"] = 1
    faults.main(faults.story)
