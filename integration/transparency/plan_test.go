package transparency

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// planField is the request field in which the client tells the application what to do.
const planField = "x-plan"

// A plan is the script of one exchange, which both ends follow.
type plan struct {
	ID   string `json:",omitzero"` // names the application's record; neighbours have none
	Up   flow   `json:",omitzero"` // the request body
	Down flow   `json:",omitzero"` // the response body
	// Duplex makes the application respond before it reads, and the client wait for the response header.
	Duplex      bool          `json:",omitzero"`
	HeaderDelay time.Duration `json:",omitzero"`
	Progress    time.Duration `json:",omitzero"` // the interval of "102 Processing" during HeaderDelay
	Status      int           `json:",omitzero"` // an HTTP status or a gRPC code; 0 is success
	Fields      []string      `json:",omitzero"` // further lines of the response header
	Padding     int           `json:",omitzero"` // the size of one further response field
	Early       bool          `json:",omitzero"` // respond without reading the request body
	ReadsLate   bool          `json:",omitzero"` // read the request body after the whole response
	Abort       bool          `json:",omitzero"` // drop the connection instead of ending the response
	Linger      bool          `json:",omitzero"` // leave it to the client to close an upgraded connection
	// Barrier holds the response until that many requests of the Group are in progress.
	Barrier int    `json:",omitzero"`
	Group   string `json:",omitzero"`
	// Gate holds the end of the response until a file of that name exists among the records.
	Gate string `json:",omitzero"`
	// Freeze is how long the application's host acknowledges nothing, after the response header.
	Freeze time.Duration `json:",omitzero"`
	// Deaf is how long the application ignores new connections after this request, as if its accept backlog were full.
	Deaf time.Duration `json:",omitzero"`
	// DropIdle closes the connection after the response, without having announced that.
	DropIdle bool `json:",omitzero"`
}

// A flow is one direction of an exchange: Count messages of Size bytes.
type flow struct {
	Count, Size int           `json:",omitzero"`
	Chunked     bool          `json:",omitzero"` // no declared length, and a trailer
	Gap         time.Duration `json:",omitzero"` // before each message
	Beat        time.Duration `json:",omitzero"` // before each message, until the gate is open
	Pause       time.Duration `json:",omitzero"` // before the last message
	ReadPause   time.Duration `json:",omitzero"` // before the receiver reads
	SlowRead    time.Duration `json:",omitzero"` // how long the receiver reads at only slowReadRate
	Trailer     int           `json:",omitzero"` // how much longer than usual the trailer is
	Extension   int           `json:",omitzero"` // the size of an extension of each chunk
	Blanks      bool          `json:",omitzero"` // between the size of each chunk and its extension
	onProgress  func()        // if not nil, it is called before each message is sent, and after data is received
	isGateOpen  func() bool   // nil if the flow has no gate
}

func (f flow) length() int { return f.Count * f.Size }

func (f flow) duration() time.Duration {
	transfer := time.Duration(f.length()) * time.Second / (2 << 20)
	return time.Duration(f.Count)*f.Gap + f.Pause + f.ReadPause + f.SlowRead + transfer
}

// duration returns how long the exchange takes if nothing else delays it.
func (p plan) duration() time.Duration {
	if p.Duplex {
		// After a freeze, the next retransmission may take as long again.
		return p.HeaderDelay + 2*p.Freeze + max(p.Up.duration(), p.Down.duration())
	}
	return p.HeaderDelay + p.Up.duration() + p.Down.duration()
}

// content is the source of all bodies. Each message starts at another offset, so that a change of order shows.
var content = func() []byte {
	b := make([]byte, bulkBytes+256)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

func (f flow) send(ctx context.Context, w io.Writer) error {
	for i := range f.Count {
		wait := f.Gap
		if i == f.Count-1 {
			wait += f.Pause
		}
		if wait > 0 && !notify.Sleep(ctx, wait) {
			return ctx.Err()
		}
		if f.isGateOpen != nil {
			f.awaitGate(ctx, i == f.Count-1)
		}
		if f.onProgress != nil {
			f.onProgress()
		}
		if _, err := w.Write(content[i%256:][:f.Size]); err != nil {
			return err
		}
	}
	return nil
}

// awaitGate holds back the last message until the gate is open, and the others for a Beat.
func (f flow) awaitGate(ctx context.Context, isLast bool) {
	if f.Beat > 0 && !f.isGateOpen() {
		notify.Sleep(ctx, f.Beat)
	}
	for isLast && !f.isGateOpen() && notify.Sleep(ctx, gatePollInterval) {
	}
}

const gatePollInterval = 250 * time.Millisecond

// receive reads a body to its end, and records it under side, which is "request" or "response".
func (f flow) receive(ctx context.Context, r io.Reader, seen observation, side string) error {
	notify.Sleep(ctx, f.ReadPause)
	hash := crc32.NewIEEE()
	if f.SlowRead > 0 {
		r = throttled(ctx, r, f.SlowRead)
	}
	if source := r; f.onProgress != nil {
		r = readerFunc(func(p []byte) (int, error) {
			n, err := source.Read(p)
			if n > 0 {
				f.onProgress()
			}
			return n, err
		})
	}
	size, err := io.CopyN(hash, r, 1)
	firstByteAt := time.Now()
	if err == nil {
		var rest int64
		rest, err = io.CopyBuffer(hash, r, make([]byte, min(f.length()+512, 32<<10)))
		size += rest
	}
	if size == 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	seen[side+" body"] = fmt.Sprintf("%d bytes, CRC %08x", size, hash.Sum32())
	seen[side+" end"] = ending(ctx, err)
	if f.Gap > 0 && f.Count > 10 {
		seen[side+" streamed"] = strconv.FormatBool(time.Since(firstByteAt) > f.duration()/4)
	}
	return err
}

// slowReadRate is 16 KB/s in real time, in bytes per second.
var slowReadRate = 16_000 * int(time.Minute/callerIdleTimeout)

func throttled(ctx context.Context, r io.Reader, period time.Duration) io.Reader {
	startedAt := time.Now()
	var due time.Duration
	return readerFunc(func(p []byte) (int, error) {
		if due < period {
			notify.Sleep(ctx, time.Until(startedAt.Add(due)))
		}
		n, err := r.Read(p)
		due += time.Duration(n) * time.Second / time.Duration(slowReadRate)
		return n, err
	})
}

// An observation is what the two ends saw of an exchange, such as "response status": "200". The keys that start
// with "request" come from the application.
type observation map[string]string

// addFields records the lines of a header or trailer, and if spelled is set, the spelling of their names.
func (o observation) addFields(section string, lines []string, spelled bool) {
	for _, line := range lines {
		name, value, _ := strings.Cut(line, ":")
		lower := strings.ToLower(name)
		if lower == planField {
			continue
		}
		key := section + " " + lower
		if earlier, ok := o[key]; ok {
			value = earlier + "\n" + strings.TrimSpace(value)
		}
		o[key] = strings.TrimSpace(value)
		if spelled {
			o["spelling of "+key] = name
		}
	}
}

func ending(ctx context.Context, err error) string {
	switch {
	case err == nil:
		return "complete"
	case ctx.Err() != nil:
		return "hung"
	}
	return "cut"
}

// fieldLines converts a header of net/http or gRPC.
func fieldLines(header map[string][]string) (lines []string) {
	for name, values := range header {
		for _, value := range values {
			lines = append(lines, strings.TrimPrefix(name, ":")+": "+value)
		}
	}
	return lines
}
