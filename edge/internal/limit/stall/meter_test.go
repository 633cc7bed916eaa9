package stall

import (
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const frameBytes = 16 << 10

// meteredUpload is a connection whose caller sends one body as fast as its window allows.
type meteredUpload struct {
	body          *watchedBody
	frames        chan struct{} // what net/http has buffered
	closed        chan struct{}
	receivedBytes atomic.Int64
}

func startUpload(t *testing.T, b *Budget) *meteredUpload {
	u := &meteredUpload{frames: make(chan struct{}, RequestWindow/frameBytes-1), closed: make(chan struct{})}
	meter := b.newMeter(endlessSocket{})
	u.body = watch(&Stream{budget: b}, u, meter, RequestWindow, nil)
	t.Cleanup(func() { _ = u.body.Close() })
	go func() {
		for frame := make([]byte, frameBytes); ; {
			n, _ := meter.Read(frame)
			u.receivedBytes.Add(int64(n))
			select {
			case u.frames <- struct{}{}:
			case <-u.closed:
				return
			}
		}
	}()
	return u
}

func (u *meteredUpload) Read(p []byte) (int, error) {
	select {
	case <-u.frames:
		return min(len(p), frameBytes), nil
	case <-u.closed:
		return 0, io.ErrClosedPipe
	}
}

func (u *meteredUpload) Close() error {
	close(u.closed)
	return nil
}

type endlessSocket struct{}

func (endlessSocket) Read(p []byte) (int, error) { return len(p), nil }

func TestBurstIsPausedUntilItCountsAsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const uploadCount = 200
		b := newTestBudget(uploadCount + 1)
		var uploads []*meteredUpload
		for range uploadCount {
			uploads = append(uploads, startUpload(t, b))
		}
		receivedBytes := func() (total int64) {
			synctest.Wait()
			for _, u := range uploads {
				total += u.receivedBytes.Load()
			}
			return total
		}
		if got, limit := receivedBytes(), int64(maxIntakeBytes+uploadCount*(allowanceBytes+frameBytes)); got > limit {
			t.Errorf("received %d bytes that nobody reads, want at most %d", got, limit)
		}

		start := time.Now()
		if _, err := io.ReadFull(startUpload(t, b).body, make([]byte, 4<<20)); err != nil || time.Since(start) > 0 {
			t.Errorf("a body that is read took %v; %v", time.Since(start), err)
		}

		time.Sleep(stallDelay)
		if got := receivedBytes(); got < uploadCount*RequestWindow {
			t.Errorf("received %d bytes, although stalled streams must not pause a connection", got)
		}
	})
}

func TestBytesThatNoBodyGetsPauseForOnePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestBudget(1)
		meter := b.newMeter(endlessSocket{})
		start := time.Now()
		if _, _ = io.CopyN(io.Discard, meter, 3*maxIntakeBytes); time.Since(start) > 0 {
			t.Errorf("without a body: waited for %v", time.Since(start))
		}
		source, _ := io.Pipe()
		defer watch(&Stream{budget: b}, source, meter, RequestWindow, nil).Close()
		if _, _ = io.CopyN(io.Discard, meter, maxIntakeBytes*3/2); time.Since(start) != intakePeriod {
			t.Errorf("with a quiet body: waited for %v", time.Since(start))
		}
	})
}
