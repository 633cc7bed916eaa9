// Command backend is the HTTP server behind every proxy in the benchmarks of the edge, SlimFaas's reverse
// proxy. It does as little work as possible so that the proxy dominates the measurement: it avoids net/http,
// runs one goroutine per connection and serves prebuilt responses.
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
	smallResponse = buildResponse(64)
	largeResponse = buildResponse(1 << 20)
)

func buildResponse(bodySize int) []byte {
	header := fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n",
		bodySize)
	return append([]byte(header), bytes.Repeat([]byte("slimfaas"), bodySize/8)...)
}

func main() {
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	for {
		conn, err := listener.Accept()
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
	reader := bufio.NewReaderSize(conn, 16<<10)
	for {
		line, err := reader.ReadSlice('\n')
		if err != nil {
			return nil // the proxy closed an idle connection
		}
		response := smallResponse
		if bytes.Contains(line, []byte("/large ")) {
			response = largeResponse
		}
		if bytes.HasPrefix(line, []byte("HEAD ")) {
			response = response[:bytes.LastIndexByte(response, '\n')+1]
		}
		contentLength, isChunked := 0, false
		for {
			line, err := reader.ReadSlice('\n')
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
				if contentLength, err = strconv.Atoi(string(value)); err != nil {
					return err
				}
			case bytes.EqualFold(name, []byte("transfer-encoding")):
				isChunked = true
			}
		}
		if isChunked {
			return fmt.Errorf("chunked request bodies are not supported")
		}
		if contentLength > 0 {
			if _, err := io.CopyN(io.Discard, reader, int64(contentLength)); err != nil {
				return err
			}
		}
		if _, err := conn.Write(response); err != nil {
			return err
		}
	}
}
