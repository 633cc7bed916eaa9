"""Calls each base address with http.client, which writes all of a request before it reads of the answer."""
import http.client
import sys
from urllib.parse import urljoin, urlsplit


def step(name, call):
    try:
        print(f"{name}: {call()}")
    except Exception as e:  # whatever it is, it is the answer
        print(f"{name}: {e!r}")


def calls(base):
    address = urlsplit(base)
    kept = http.client.HTTPConnection(address.netloc, timeout=30)

    def send(method, path, body=None):
        kept.request(method, address.path + path, body)
        answer = kept.getresponse()
        return answer.status, answer.read().decode(), answer.headers

    def redirected():
        _, _, headers = send("GET", "/redirect")
        to = urlsplit(urljoin(base + "/redirect", headers["Location"]))
        kept.request("GET", to.path)
        return kept.getresponse().read().decode()

    def after_early_answers():
        n = 0
        for _ in range(20):
            early, _, _ = send("POST", "/early/401", bytes(100_000))
            after, _, _ = send("POST", "/count", b"x")
            n += early == 401 and after == 200
        return n

    step("get", lambda: send("GET", "/there")[1])
    step("post", lambda: send("POST", "/count", b"hello")[1])
    step("stream", lambda: send("POST", "/count", (bytes(10_000) for _ in range(30)))[1])
    step("redirect", redirected)
    step("after early answers", after_early_answers)
    step("large upload", lambda: send("POST", "/early/413", bytes(20_000_000))[0])


for each in sys.argv[1:]:
    print("--")
    calls(each)
