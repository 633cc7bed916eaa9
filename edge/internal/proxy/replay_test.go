package proxy_test

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// startRefusingFunction starts an HTTP/2 server that calls refuse for the first refusalCount calls, once it has read
// afterBytes of each. It responds to later calls with their body.
func startRefusingFunction(
	t *testing.T, refusalCount int32, afterBytes int, refuse func(*http2.Framer, uint32),
) (address string, callCount *atomic.Int32) {
	callCount = &atomic.Int32{}
	return startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		_, _ = r.Discard(len(http2.ClientPreface))
		framer := http2.NewFramer(c, r)
		_ = framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 20})
		_ = framer.WriteWindowUpdate(0, 1<<30)
		var body []byte
		var streamID uint32 // 0 after a refusal
		isToBeRefused := false
		for {
			frame, err := framer.ReadFrame()
			if err != nil {
				return
			}
			if _, ok := frame.(*http2.HeadersFrame); ok {
				streamID = frame.Header().StreamID
				isToBeRefused = callCount.Add(1) <= refusalCount
				body = nil
			}
			data, ok := frame.(*http2.DataFrame)
			if !ok || data.StreamID != streamID {
				continue
			}
			body = append(body, data.Data()...)
			if isToBeRefused && len(body) >= afterBytes {
				refuse(framer, streamID)
				streamID = 0
			} else if data.StreamEnded() {
				const status200 = 0x88 // in HPACK
				_ = framer.WriteHeaders(http2.HeadersFrameParam{
					StreamID: streamID, BlockFragment: []byte{status200}, EndHeaders: true,
				})
				for rest := bytes.NewBuffer(body); rest.Len() > 0; {
					part := rest.Next(16 << 10)
					_ = framer.WriteData(streamID, rest.Len() == 0, part)
				}
			}
		}
	}), callCount
}

func goAway(f *http2.Framer, _ uint32) { _ = f.WriteGoAway(0, http2.ErrCodeNo, nil) }

func resetWith(code http2.ErrCode) func(*http2.Framer, uint32) {
	return func(f *http2.Framer, streamID uint32) { _ = f.WriteRSTStream(streamID, code) }
}

func TestRefusedGRPCCallIsSentAgain(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		refuse                  func(*http2.Framer, uint32)
		bodyBytes               int
		refusalCount, wantCalls int32
		wantStatus              int
	}{
		"GOAWAY":             {goAway, 5, 1, 2, http.StatusOK},
		"REFUSED_STREAM":     {resetWith(http2.ErrCodeRefusedStream), 5, 1, 2, http.StatusOK},
		"64 KiB":             {goAway, 64 << 10, 1, 2, http.StatusOK},
		"more than 64 KiB":   {goAway, 65 << 10, 1, 1, http.StatusBadGateway},
		"eight refusals":     {goAway, 5, 8, 9, http.StatusOK},
		"endless refusals":   {goAway, 5, 100, 9, http.StatusBadGateway},
		"call may have run":  {resetWith(http2.ErrCodeInternal), 5, 1, 1, http.StatusBadGateway},
		"protocol violation": {resetWith(http2.ErrCodeProtocol), 5, 1, 1, http.StatusBadGateway},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			address, callCount := startRefusingFunction(t, c.refusalCount, c.bodyBytes, c.refuse)
			p := startProxy(t, address)
			sent := strings.Repeat("0123456", c.bodyBytes)[:c.bodyBytes]
			resp := p.postGRPC(t, strings.NewReader(sent))
			got, _ := io.ReadAll(resp.Body)
			if resp.StatusCode != c.wantStatus || callCount.Load() != c.wantCalls {
				t.Errorf("%d after %d calls: %.300s", resp.StatusCode, callCount.Load(), got)
			}
			if c.wantStatus == http.StatusOK && string(got) != sent {
				t.Errorf("the function got %d bytes that differ from the %d sent", len(got), len(sent))
			}
			p.waitForIdle(t)
		})
	}
}

// The refused attempt is waiting for the caller's next message, which must reach the next attempt.
func TestRefusedGRPCStreamIsSentAgainWhileCallerIsQuiet(t *testing.T) {
	t.Parallel()
	address, callCount := startRefusingFunction(t, 1, len("first"), goAway)
	p := startProxy(t, address)
	rest, writer := quietBody(t)
	later := strings.Repeat("later", 20_000)
	go func() {
		for callCount.Load() < 2 && t.Context().Err() == nil {
			time.Sleep(time.Millisecond)
		}
		_, _ = io.WriteString(writer, later)
		writer.Close()
	}()
	resp := p.postGRPC(t, io.MultiReader(strings.NewReader("first"), rest))
	if got, err := io.ReadAll(resp.Body); err != nil || string(got) != "first"+later {
		t.Errorf("%d, %d bytes, %v", resp.StatusCode, len(got), err)
	}
}
