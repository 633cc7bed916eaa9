// Command tier is one tier of the three-tier application that the tests move behind SlimFaas. It knows nothing
// about SlimFaas and never retries. It serves port 8080, and for each request to / it does one of two things:
//
//	UPSTREAM=URL     relay the response of that URL
//	REDIS=HOST:PORT  increment a counter in Redis and respond with its value
//
// With the argument "once", it does that immediately and exits.
package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

const timeout = time.Minute

func main() {
	call := callUpstream
	if os.Getenv("REDIS") != "" {
		call = incrementCounter
	}
	if len(os.Args) > 1 && os.Args[1] == "once" {
		if _, err := call(); err != nil {
			log.Fatal(err)
		}
		return
	}
	http.HandleFunc("/health", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) {
		body, err := call()
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, body)
	})
	log.Fatal((&http.Server{Addr: ":8080", ReadHeaderTimeout: timeout}).ListenAndServe())
}

// client opens a connection for each request, so that every request depends on the Service's current endpoints.
var client = &http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}

func callUpstream() (string, error) {
	response, err := client.Get(os.Getenv("UPSTREAM"))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", os.Getenv("UPSTREAM"), response.Status, body)
	}
	return string(body), err
}

func incrementCounter() (string, error) {
	conn, err := net.DialTimeout("tcp", os.Getenv("REDIS"), timeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timeout))
	fmt.Fprint(conn, "INCR visits\r\n")
	reply, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("INCR: %w", err)
	}
	count, isInteger := strings.CutPrefix(strings.TrimSpace(reply), ":")
	if !isInteger {
		return "", fmt.Errorf("INCR: reply %q", reply)
	}
	return count, nil
}
