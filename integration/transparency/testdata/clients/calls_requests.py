"""Calls each base address with requests, in a session."""
import sys

import requests


def step(name, call):
    try:
        print(f"{name}: {call()}")
    except Exception as e:  # whatever it is, it is the answer
        print(f"{name}: {e!r}")


def after_early_answers(session, base):
    n = 0
    for _ in range(20):
        early = session.post(base + "/early/401", data=bytes(100_000), timeout=30).status_code
        after = session.post(base + "/count", data=b"x", timeout=30).status_code
        n += early == 401 and after == 200
    return n


for base in sys.argv[1:]:
    print("--")
    with requests.Session() as s:
        s.trust_env = False  # no proxy of this machine
        step("get", lambda: s.get(base + "/there", timeout=30).text)
        step("post", lambda: s.post(base + "/count", data=b"hello", timeout=30).text)
        step("stream", lambda: s.post(base + "/count", data=(bytes(10_000) for _ in range(30)), timeout=30).text)
        step("redirect", lambda: s.get(base + "/redirect", timeout=30).text)
        step("after early answers", lambda: after_early_answers(s, base))
        step("large upload", lambda: s.post(base + "/early/413", data=bytes(20_000_000), timeout=30).status_code)
