#!/bin/sh
# Calls each base address with curl and the options in $OPTIONS. It sends Expect: 100-continue with large bodies.
call() { curl -sS --noproxy '*' -m 30 $OPTIONS "$@" 2>&1; }
for base; do
  echo "--"
  echo "get: $(call "$base/there")"
  echo "post: $(call -d hello "$base/count")"
  echo "stream: $(head -c 300000 /dev/zero | call -X POST -T - "$base/count")"
  echo "redirect: $(call -L "$base/redirect")"
  # A call of curl keeps its connection from one address to the next: 20 pairs of an early answer and another call.
  body=$(mktemp) && head -c 100000 /dev/zero >"$body"
  pairs=$(for _ in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20; do
    printf 'next\nsilent\nnoproxy = "*"\noutput = /dev/null\nwrite-out = "%%{http_code} "\nurl = "%s/early/401"\ndata-binary = "@%s"\n%s\n' "$base" "$body" "${OPTIONS#--}"
    printf 'next\nsilent\nnoproxy = "*"\noutput = /dev/null\nwrite-out = "%%{http_code}\\n"\nurl = "%s/count"\ndata = x\n%s\n' "$base" "${OPTIONS#--}"
  done)
  echo "after early answers: $(echo "$pairs" | sed 1d | call -K - | grep -c '^401 200$')"
  head -c 20000000 /dev/zero >"$body"
  echo "large upload: $(call -o /dev/null -w '%{http_code}' --data-binary "@$body" "$base/early/413")"
  rm "$body"
done
