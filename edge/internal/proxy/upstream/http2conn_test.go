package upstream

import (
	"bytes"
	"strings"
	"testing"
)

func TestReadAndCapSettings(t *testing.T) {
	t.Parallel()
	const header = "\x00\x00\x12\x04\x00\x00\x00\x00\x00"
	const window = "\x00\x04\x00\x10\x00\x00"
	for name, test := range map[string]struct{ sent, want string }{
		"high limits": {
			header + "\x00\x05\x00\x10\x00\x00" + window + "\x00\x03\xff\xff\xff\xff" + "next frame",
			header + "\x00\x05\x00\x00\x40\x00" + window + "\x00\x03\x00\x00\x03\xe8",
		},
		"low limits": {
			header + "\x00\x05\x00\x00\x40\x00" + window + "\x00\x03\x00\x00\x00\x01",
			header + "\x00\x05\x00\x00\x40\x00" + window + "\x00\x03\x00\x00\x00\x01",
		},
		"HTTP/1": {"HTTP/1.1 400 Bad Request", "HTTP/1.1 "},
	} {
		if got, err := readAndCapSettings(strings.NewReader(test.sent)); err != nil || !bytes.Equal(got, []byte(test.want)) {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, test.want)
		}
	}
}
