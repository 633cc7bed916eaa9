package upstream

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// FuzzChunkDecoder checks that ChunkDecoder accepts the same bodies as net/http, with the same payload, trailer
// and end, however they are cut into pieces.
func FuzzChunkDecoder(f *testing.F) {
	const end = "0\r\n\r\n"
	extension := func(size int) string { return "1;" + strings.Repeat("e", size-len("1;")) + "\r\na\r\n" }
	trailer := func(size int) string { return "0\r\nA: " + strings.Repeat("t", size-len("A: \r\n\r\n")) + "\r\n\r\n" }
	for _, body := range []string{
		end, end + "x", "1\r\na\r\n00A \t\r\n0123456789\r\n" + end, "1;a=\"b\"\r\na\r\n0;c\r\nA: 1\r\na: 2\r\n 3\r\n\r\n",
		"1 1;a\r\na\r\n" + end, "1\na\r\n" + end, "1\r\r\na\r\n" + end, "1\r\na\n" + end, "1\r\nab\r\n" + end, "\r\n" + end,
		"0x1\r\na\r\n" + end, "0_1\r\na\r\n" + end, "+1\r\na\r\n" + end, "00000000000000001\r\na\r\n" + end,
		"8000000000000000\r\na", "0\r\n\n", "0\r\n\n\r\n\r\n", "0\r\nA: 1\n\nB\r\n\r\n", "0\r\nA\r\n\r\n", "0\r\nA: 1\n\r\n",
		extension(4095) + end, extension(4096) + end, trailer(readBufferSize), trailer(readBufferSize + 1),
		strings.Repeat(extension(4000), 4) + end, strings.Repeat(extension(4000), 5) + end,
	} {
		for _, pieceSize := range []uint16{1, 3, 60_000} {
			f.Add([]byte(body), pieceSize)
		}
	}
	blanksBeforeExtension := regexp.MustCompile(`[[:xdigit:]][ \t]+;`)
	f.Fuzz(func(t *testing.T, body []byte, pieceSize uint16) {
		const header = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
		reader := bufio.NewReaderSize(io.MultiReader(strings.NewReader(header), bytes.NewReader(body)), readBufferSize)
		resp, err := http.ReadResponse(reader, nil)
		if err != nil {
			t.Fatal(err)
		}
		want, wantErr := io.ReadAll(resp.Body)
		_, peekErr := reader.Peek(1)

		var decoder ChunkDecoder
		var got, payload []byte
		var hasExtraBytes bool
		for piece := range slices.Chunk(body, max(1, int(pieceSize))) {
			payload, hasExtraBytes, err = decoder.Decode(bytes.Clone(piece))
			got = append(got, payload...)
			if err != nil {
				break
			}
		}
		// RFC 9112 allows blanks before a chunk extension. net/http stops there, so only what it has read can be compared.
		if wantErr != nil && blanksBeforeExtension.Match(body) && bytes.HasPrefix(got, want) {
			return
		}
		if !bytes.Equal(got, want) || decoder.IsDone() != (wantErr == nil) {
			t.Fatalf("%.200q: %.200q, done %v, %v; net/http: %.200q, %v", body, got, decoder.IsDone(), err, want, wantErr)
		}
		sameTrailer := len(decoder.Trailer)+len(resp.Trailer) == 0 || reflect.DeepEqual(decoder.Trailer, resp.Trailer)
		if wantErr == nil && (!sameTrailer || hasExtraBytes != (peekErr == nil)) {
			t.Fatalf("%.200q: trailer %q, extra bytes %v; net/http: %q, %v",
				body, decoder.Trailer, hasExtraBytes, resp.Trailer, peekErr)
		}
	})
}
