package servers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// ours is the name of the way through SlimFaas.
const ours = "through SlimFaas"

// waysTo a function: the others, and through SlimFaas.
func waysTo(t *testing.T, s stack, function string) []way {
	return append(others(t, s.alone(t, function)), way{ours, s.slimfaas(function)})
}

// asGoodAsItsPeers: what works through nginx or through ReverseProxy works through SlimFaas, too.
func asGoodAsItsPeers(t *testing.T, s stack, function string) {
	ways := waysTo(t, s, function)
	callersMayPause(t, ways, time.Duration(size(3500, 40_000))*time.Millisecond) // the function's HttpTimeout is 3 s
	t.Run("chunked is said twice", func(t *testing.T) {
		t.Parallel()
		works(t, ways, func(url string) error {
			got, err := ask(t, http.MethodGet, url+"/twice", nil)
			return said(got, err, "once, whole\n")
		})
	})
	t.Run("localhost", func(t *testing.T) {
		t.Parallel()
		localhostLeadsThere(t, ways)
	})
	t.Run("words and capitals", func(t *testing.T) {
		t.Parallel()
		wordsAndCapitals(t, ways)
	})
}

// works tries the same by all ways at once. It has to work through SlimFaas.
func works(t *testing.T, ways []way, try func(url string) error) {
	t.Helper()
	results := make([]error, len(ways))
	var work sync.WaitGroup
	for i, w := range ways {
		work.Go(func() { results[i] = try(w.url) })
	}
	work.Wait()
	for i, w := range ways {
		switch err := results[i]; {
		case err == nil:
			t.Logf("figure: %s: works", w.name)
		case w.name == ours:
			t.Errorf("%s: %v", w.name, err)
		default:
			t.Logf("figure: %s: %v", w.name, err)
		}
	}
}

// said is nil where the answer is 200 with this body.
func said(got answer, err error, want string) error {
	if err != nil {
		return err
	}
	if got.status != http.StatusOK || got.body != want {
		return fmt.Errorf("%d %q, want %q", got.status, short(got.body), want)
	}
	return nil
}

// callersMayPause while they send, as the pipe of a dump does, and while they read, as a player of music does.
func callersMayPause(t *testing.T, ways []way, pause time.Duration) {
	t.Run("an upload pauses", func(t *testing.T) {
		t.Parallel()
		const half = 400_000
		works(t, ways, func(url string) error {
			reader, writer := io.Pipe()
			defer reader.Close() // ends the sender
			go func() {
				_, err := io.WriteString(writer, strings.Repeat("x", half))
				notify.Pause(t.Context(), pause)
				if err == nil { // the sender's own
					_, err = io.WriteString(writer, strings.Repeat("x", half))
				}
				_ = writer.CloseWithError(err)
			}()
			got, err := ask(t, http.MethodPost, url+"/upload", reader)
			return said(got, err, fmt.Sprintf("POST /upload %d %d\n", 2*half, 2*half*'x'))
		})
	})
	t.Run("a download pauses", func(t *testing.T) {
		t.Parallel()
		mib := size(32, 200) // more than all buffers on the way
		works(t, ways, func(url string) error {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprintf("%s/large?mib=%d", url, mib), nil)
			if err != nil {
				return err
			}
			res, err := cluster.Client.Do(req)
			if err != nil {
				return err
			}
			defer res.Body.Close()
			first, err := io.CopyN(io.Discard, res.Body, 1<<20)
			if err != nil {
				return err
			}
			notify.Pause(t.Context(), pause) // the reader's own
			rest, err := io.Copy(io.Discard, res.Body)
			if all := int64(mib) << 20; err != nil || first+rest != all {
				return fmt.Errorf("%d of %d bytes: %w", first+rest, all, err)
			}
			return nil
		})
	})
}

// localhostLeadsThere from programs that take it for 127.0.0.1, and from those that take it for ::1 alone. The server
// itself listens at 127.0.0.1 only.
func localhostLeadsThere(t *testing.T, ways []way) {
	if !ipv6() {
		t.Skip("this machine has no IPv6")
	}
	for _, means := range []string{"127.0.0.1", "::1"} {
		client := &http.Client{Transport: &http.Transport{
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				_, port, _ := net.SplitHostPort(address)
				return (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, network, net.JoinHostPort(means, port))
			},
		}}
		defer client.CloseIdleConnections()
		works(t, ways, func(url string) error {
			res, err := client.Get(strings.Replace(url, "127.0.0.1", "localhost", 1) + "/")
			if err != nil {
				return fmt.Errorf("localhost as %s: %w", means, err)
			}
			defer res.Body.Close()
			body, err := io.ReadAll(res.Body)
			return said(answer{status: res.StatusCode, body: string(body)}, err, "GET / 0 0\n")
		})
	}
}

// wordsAndCapitals: the function says `401 Token expired`, and the names of fields have capitals of their own.
// nginx keeps both, and loses api_key. Here they are as through ReverseProxy.
func wordsAndCapitals(t *testing.T, ways []way) {
	said := map[string]string{}
	for _, w := range ways {
		text, err := raw(t, w.url, "/words", "SOAPAction: a\r\napi_key: b\r\n")
		if err != nil {
			t.Fatalf("%s: %v", w.name, err)
		}
		t.Logf("figure: %s: %s", w.name, text)
		said[w.name] = text
	}
	if got := said[ours]; got != said["alone"] && got != said["through ReverseProxy"] {
		t.Errorf("%s: %s", ours, got)
	}
}

// raw asks with fields as they are written here. It gives the status line, the name of the answer's field my-id, and
// the names of the two fields as the function read them.
func raw(t *testing.T, to, path, fields string) (string, error) {
	at, err := url.Parse(to)
	if err != nil {
		return "", err
	}
	conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(t.Context(), "tcp", at.Host)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	fmt.Fprintf(conn, "GET %s%s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n%s\r\n", at.Path, path, at.Host, fields)
	text, err := io.ReadAll(conn)
	if err != nil {
		return "", err
	}
	head, body, found := strings.Cut(string(text), "\r\n\r\n")
	if !found {
		return "", errors.New("no answer")
	}
	lines := bufio.NewScanner(strings.NewReader(head))
	lines.Scan()
	told := []string{lines.Text()}
	for lines.Scan() {
		if name, _, _ := strings.Cut(lines.Text(), ":"); strings.EqualFold(name, "x-my-id") {
			told = append(told, name)
		}
	}
	for _, sent := range []string{"SOAPAction", "api_key"} {
		for _, name := range strings.Fields(body) {
			if strings.EqualFold(name, sent) {
				told = append(told, name)
			}
		}
	}
	return strings.Join(told, ", "), nil
}
