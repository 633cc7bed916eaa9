package queueclient

import (
	"context"
	"io"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ReadFileRange reads length bytes of a file from offset on. The range must lie within the file. Unlike a whole file, a
// range cannot be compared with the file's checksum.
func (c *Client) ReadFileRange(ctx context.Context, file *wire.StoredFile, offset, length uint64) io.ReadCloser {
	// The leader sends whole parts, so the stream ends with the part that has the last byte.
	end := min(file.GetSize(), (offset+length+wire.PartSize-1)/wire.PartSize*wire.PartSize)
	body := c.ReadFile(ctx, &wire.StoredFile{Seq: file.GetSeq(), Size: end})
	body.offset = offset
	return &rangeReader{body: body, remaining: length}
}

type rangeReader struct {
	body      *Body
	chunk     []byte
	remaining uint64 // bytes still to be read from body
}

func (r *rangeReader) Read(p []byte) (int, error) {
	if len(r.chunk) == 0 {
		if r.remaining == 0 {
			return 0, io.EOF
		}
		chunk, err := r.body.Next()
		if err != nil {
			return 0, err
		}
		r.chunk = chunk[:min(uint64(len(chunk)), r.remaining)]
		r.remaining -= uint64(len(r.chunk))
	}
	n := copy(p, r.chunk)
	r.chunk = r.chunk[n:]
	return n, nil
}

func (r *rangeReader) Close() error {
	r.body.Close()
	return nil
}
