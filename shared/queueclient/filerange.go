package queueclient

import (
	"context"
	"io"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ReadFileRange returns a reader for length bytes of a stored file, starting at offset. The range must lie
// within the file. The data is not verified, because the stored checksum covers only the whole file.
func (c *Client) ReadFileRange(ctx context.Context, file *wire.StoredFile, offset, length uint64) io.ReadCloser {
	// The queue sends a file in whole parts of wire.PartSize bytes, so the requested end is rounded up to a
	// multiple of that, and rangeReader drops the excess. Seq is the sequence number that identifies the file
	// in the queue.
	streamEnd := min(file.GetSize(), (offset+length+wire.PartSize-1)/wire.PartSize*wire.PartSize)
	body := c.ReadFile(ctx, &wire.StoredFile{Seq: file.GetSeq(), Size: streamEnd})
	body.offset = offset
	return &rangeReader{body: body, remainingBytes: length}
}

// rangeReader adapts a Body to io.ReadCloser, and stops at the end of the requested range.
type rangeReader struct {
	body           *Body
	unreadChunk    []byte
	remainingBytes uint64 // bytes still to be read from body
}

func (r *rangeReader) Read(p []byte) (int, error) {
	if len(r.unreadChunk) == 0 {
		if r.remainingBytes == 0 {
			return 0, io.EOF
		}
		chunk, err := r.body.Next()
		if err != nil {
			return 0, err
		}
		r.unreadChunk = chunk[:min(uint64(len(chunk)), r.remainingBytes)]
		r.remainingBytes -= uint64(len(r.unreadChunk))
	}
	n := copy(p, r.unreadChunk)
	r.unreadChunk = r.unreadChunk[n:]
	return n, nil
}

func (r *rangeReader) Close() error {
	r.body.Close()
	return nil
}
