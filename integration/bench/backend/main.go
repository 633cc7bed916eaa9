// Command backend is the HTTP server behind every proxy in the edge benchmarks. It does as little work as
// possible so that the proxy dominates the measurement: it avoids net/http, runs one goroutine per connection
// and serves prebuilt responses.
//
// GET …/large returns 1 MiB. Any other request has its body discarded and returns 64 bytes.
package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strconv"
)

var (
	small = buildResponse(64)
	large = buildResponse(1 << 20)
)

func buildResponse(size int) []byte {
	header := fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n", size)
	return append([]byte(header), bytes.Repeat([]byte("slimfaas"), size/8)...)
}

func main() {
	l, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	for {
		conn, err := l.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go func() {
			defer conn.Close()
			if err := serve(conn); err != nil && !errors.Is(err, io.EOF) {
				log.Print(err)
			}
		}()
	}
}

func serve(conn net.Conn) error {
	in := bufio.NewReaderSize(conn, 16<<10)
	for {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return nil // the proxy closed an idle connection
		}
		out := small
		if bytes.Contains(line, []byte("/large ")) {
			out = large
		}
		length, chunked := 0, false
		for {
			line, err := in.ReadSlice('\n')
			if err != nil {
				return err
			}
			if len(line) <= 2 {
				break
			}
			name, value, _ := bytes.Cut(line, []byte(":"))
			value = bytes.TrimSpace(value)
			switch {
			case bytes.EqualFold(name, []byte("content-length")):
				if length, err = strconv.Atoi(string(value)); err != nil {
					return err
				}
			case bytes.EqualFold(name, []byte("transfer-encoding")):
				chunked = true
			}
		}
		if chunked {
			return fmt.Errorf("chunked request bodies are not supported")
		}
		if length > 0 {
			if _, err := io.CopyN(io.Discard, in, int64(length)); err != nil {
				return err
			}
		}
		if _, err := conn.Write(out); err != nil {
			return err
		}
	}
}
