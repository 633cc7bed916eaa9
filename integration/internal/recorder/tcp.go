package main

import (
	"io"
	"log"
	"net"
	"strings"
)

// serveTCPEcho sends greeting on each connection, and then echoes until the client has finished. It has no graceful
// shutdown, so stopping it too early breaks its connections.
func serveTCPEcho(address, greeting string) {
	listener, err := net.Listen("tcp", address)
	for err == nil {
		var c net.Conn
		c, err = listener.Accept()
		if err == nil {
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, io.MultiReader(strings.NewReader(greeting), struct{ io.Reader }{c})) // no splice pipes
			}()
		}
	}
	log.Fatal(err)
}
