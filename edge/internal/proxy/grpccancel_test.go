package proxy_test

import (
	"bufio"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The function has sent its header and stopped reading, so the rest of the request waits for flow control.
func TestGRPCCancellationReachesFunctionThatIsNotReading(t *testing.T) {
	t.Parallel()
	resets := make(chan http2.ErrCode, 1)
	p := startProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
		defer close(resets)
		_, _ = r.Discard(len(http2.ClientPreface))
		framer := http2.NewFramer(c, r)
		_ = framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1})
		for {
			frame, err := framer.ReadFrame()
			if err != nil {
				return
			}
			switch frame := frame.(type) {
			case *http2.DataFrame:
				const status200 = 0x88 // in HPACK
				_ = framer.WriteHeaders(http2.HeadersFrameParam{
					StreamID:      frame.StreamID,
					BlockFragment: []byte{status200},
					EndHeaders:    true,
				})
			case *http2.RSTStreamFrame:
				resets <- frame.ErrCode
				return
			}
		}
	}))
	p.postGRPC(t, strings.NewReader("more than the window")).Body.Close()
	code, wasReset := <-resets
	if !wasReset {
		t.Fatal("the function's stream stayed open after the caller had canceled, want a reset")
	}
	if code != http2.ErrCodeCancel {
		t.Errorf("code of the reset = %v, want %v", code, http2.ErrCodeCancel)
	}
	p.waitForIdle(t)
}
