"""Compiles Protobuf schemas with protoc."""
import os
import tempfile
from pathlib import Path
from typing import Any

import grpc_tools
from google.protobuf import descriptor_pb2, descriptor_pool
from grpc_tools import protoc

WELL_KNOWN = Path(grpc_tools.__file__).parent / "_proto"


def compile_file(path: Path) -> Any:
    """Returns the descriptors of the file and its imports, or None if it is invalid."""
    with tempfile.NamedTemporaryFile() as out, open(os.devnull, "w") as null:
        # protoc runs in this process, and prints its errors and warnings.
        stderr = os.dup(2)
        os.dup2(null.fileno(), 2)
        flags = [f"-I{path.parent}", f"-I{WELL_KNOWN}", f"-o{out.name}", "--include_imports"]
        code = protoc.main(["protoc", *flags, path.name])
        os.dup2(stderr, 2)
        os.close(stderr)
        return None if code else descriptor_pb2.FileDescriptorSet.FromString(out.read())


def load(files: Any) -> Any:
    """Returns the last file, in a pool of its own."""
    pool = descriptor_pool.DescriptorPool()
    return [pool.AddSerializedFile(it.SerializeToString()) for it in files.file][-1]
