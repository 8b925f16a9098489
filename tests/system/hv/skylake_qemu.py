#!/usr/bin/python3
# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs $REAL_QEMU, and changes its answers about the host's CPU to those of a Skylake Xeon with current microcode."""
import json
import os
import re
import socket
import subprocess
import sys

HOST = {"name": "Skylake-Server-v1", "props": dict.fromkeys(["spec-ctrl", "stibp", "ssbd", "md-clear"], True)}


def ask(request: dict) -> dict:
    print(json.dumps(request), file=qemu.stdin, flush=True)
    return json.loads(qemu.stdout.readline())


def features(model: dict) -> set[str]:
    reply = ask({"execute": "query-cpu-model-expansion", "arguments": {"type": "static", "model": model}})
    props = reply["return"]["model"]["props"] if "return" in reply else {}
    return {name for name, value in props.items() if value is True and not name.startswith("vmx")}


def answer(request: dict) -> dict:
    if request.get("arguments", {}).get("model", {}).get("name") == "max":
        request["arguments"]["model"] = HOST
    reply = ask(request)
    if request["execute"] == "query-cpu-definitions":
        present = features(HOST)
        for model in reply["return"]:
            model["unavailable-features"] = sorted(features({"name": model["name"]}) - present)
    return reply


real = os.environ["REAL_QEMU"]
monitor = re.search(r"-machine none .*id=qmp,fd=(\d+)", " ".join(sys.argv))
if not monitor:
    os.execv(real, [real, *sys.argv[1:]])
qemu = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", real, "-M", "none", "-display", "none", "-qmp", "stdio"],
                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
client = socket.socket(fileno=int(monitor[1]))
client.setblocking(True)
client.sendall(qemu.stdout.readline().encode())
while message := client.recv(1 << 16):
    if message.strip():
        client.sendall(json.dumps(answer(json.loads(message))).encode() + b"\n")
