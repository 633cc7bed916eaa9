package dataapi

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	data "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// longestIdle lets the parts of a dead edge go within a minute. A live edge gives a caller 45 s for a part.
	longestIdle = 55 * time.Second
	// readerComes is how long the parts of a file wait for an edge that is about to read, or to go on reading.
	readerComes = 10 * time.Second
)

// ErrFileGone says that the parts of a file are not there any more.
var ErrFileGone = errors.New("the parts of the file are gone")

// PutPart returns the command for one part of a file.
func (s *Service) PutPart(p *wire.PutPart) (raftcmd.Command, error) {
	now := time.Now()
	c := &wire.DataCommand{NowUnixMs: now.UnixMilli(), Command: &wire.DataCommand_Part{Part: &wire.DataPart{
		Id: p.GetId(), Number: p.GetNumber(), Data: p.GetData(), EndUnixMs: now.Add(s.limits.UploadIdle).UnixMilli(),
	}}}
	s.view(func(state *data.State) {
		c.MaxBytes = s.room(state.Used())
		if state.Used()+wire.PartSize > c.MaxBytes {
			s.pace.noRoom(now)
		}
	})
	return toKind(c)
}

// DropUpload returns the command that forgets the parts of a file which will not be whole.
func DropUpload(id []byte) (raftcmd.Command, error) {
	return toKind(&wire.DataCommand{Command: &wire.DataCommand_DropUpload{DropUpload: id}})
}

// promise keeps the parts of a file for the edge that is told of them.
func (s *Service) promise(what data.Changed, it *data.Item) error {
	s.readers.expect(it.Seq, time.Now())
	if s.look(what).ETag != it.ETag { // the file was retired before the promise, and may be freed
		return ErrFileGone
	}
	return nil
}

// ReadFile sends the parts of a file. One part is in memory at a time.
func (s *Service) ReadFile(ctx context.Context, r *wire.ReadFileRequest, send func(piece []byte) error) (err error) {
	if err := s.node.ReadBarrier(ctx); err != nil {
		return err
	}
	s.readers.begin(r.GetSeq())
	defer func() {
		s.readers.end(r.GetSeq(), err == nil, time.Now())
		s.early.Send()
	}()
	for offset := r.GetOffset(); offset < r.GetSize(); {
		part, err := s.node.Part(r.GetSeq(), uint32(offset/wire.PartSize))
		skip := offset % wire.PartSize
		if err != nil || skip >= uint64(len(part)) {
			return fmt.Errorf("reading at byte %d: %w", offset, errors.Join(ErrFileGone, err))
		}
		if err := send(part[skip:]); err != nil {
			return err
		}
		offset += uint64(len(part)) - skip
	}
	return nil
}

// readers knows which files are being read through this node, by the sequence number of their parts. Nothing of this
// is in the log, so a new leader keeps all parts until readers have had the time to come. The zero value has none.
type readers struct {
	mu sync.Mutex // guards by and its values
	by map[uint64]*reading
}

type reading struct {
	open     int
	expected int       // readers who are about to come
	until    time.Time // for so long
}

// change changes what is known of one file.
func (r *readers) change(seq uint64, change func(*reading)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.by == nil {
		r.by = map[uint64]*reading{}
	}
	if r.by[seq] == nil {
		r.by[seq] = &reading{}
	}
	one := r.by[seq]
	change(one)
	if one.open == 0 && one.expected == 0 {
		delete(r.by, seq)
	}
}

func (r *readers) expect(seq uint64, now time.Time) {
	r.change(seq, func(one *reading) { one.expected, one.until = one.expected+1, now.Add(readerComes) })
}

func (r *readers) begin(seq uint64) {
	r.change(seq, func(one *reading) { one.open, one.expected = one.open+1, max(one.expected-1, 0) })
}

// end notes the end of a stream. After a broken stream, the edge may come again for the rest.
func (r *readers) end(seq uint64, whole bool, now time.Time) {
	if !whole {
		r.expect(seq, now)
	}
	r.change(seq, func(one *reading) { one.open-- })
}

// busy returns the files that somebody reads or may come for, and forgets the others.
func (r *readers) busy(now time.Time) map[uint64]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	busy := make(map[uint64]bool, len(r.by))
	for seq, one := range r.by {
		if one.open > 0 || now.Before(one.until) {
			busy[seq] = true
		} else {
			delete(r.by, seq)
		}
	}
	return busy
}
