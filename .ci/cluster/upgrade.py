"""A rolling upgrade and downgrade under real clients. It needs older builds, so `.ci/run` has it not.

  PYTHONPATH=.ci/clients .ci/venv/bin/python .ci/cluster/upgrade.py LONE OLD NEW

LONE is a build without clusters (63121ef3), OLD one of feature level 1 (20b764f0).
"""
