// Package backup reads and writes the queue's backup files. A file has a header that identifies the SlimFaas
// installation, a snapshot of the queue's replicated state, and a checksum over both.
package backup

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
)

// A file consists of the magic string with the format version (8 bytes), the header length (4 bytes, big
// endian), the header (JSON), the state (Header.Size bytes), and the SHA-256 of everything before it (32
// bytes).
const (
	magic          = "SLIMQBK1"
	maxHeaderBytes = 64 << 10
)

// ErrInvalid means that a file is not a backup, is corrupt or truncated, or has an unknown format version.
var ErrInvalid = errors.New("backup cannot be used")

// Header describes the origin and extent of a backup.
type Header struct {
	Installation  string `json:"Installation"` // unique ID of the SlimFaas installation
	Node          string `json:"Node"`         // node that produced the backup
	Version       string `json:"Version"`      // program version of that node
	Index         uint64 `json:"Index"`        // last log entry included
	Term          uint64 `json:"Term"`         // Raft term of that entry
	Size          uint64 `json:"Size"`         // size of the state in bytes
	CreatedUnixMs int64  `json:"CreatedUnixMs"`
}

// Writer writes one backup. The caller writes exactly Header.Size bytes and then calls Close.
type Writer struct {
	hashingWriter  io.Writer // writes to both file and checksum
	file           io.Writer
	checksum       hash.Hash
	remainingBytes uint64
}

// NewWriter writes the header to file and returns a Writer for the state.
func NewWriter(file io.Writer, h Header) (*Writer, error) {
	headerJSON, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("encoding the backup's header: %w", err)
	}
	w := &Writer{file: file, checksum: sha256.New(), remainingBytes: h.Size}
	w.hashingWriter = io.MultiWriter(file, w.checksum)
	prefix := binary.BigEndian.AppendUint32([]byte(magic), uint32(len(headerJSON)))
	if _, err := w.hashingWriter.Write(append(prefix, headerJSON...)); err != nil {
		return nil, fmt.Errorf("writing the backup's header: %w", err)
	}
	return w, nil
}

// Write writes the next bytes of the state.
func (w *Writer) Write(p []byte) (int, error) {
	if uint64(len(p)) > w.remainingBytes {
		return 0, fmt.Errorf("writing the backup: more than the %d bytes announced: %w", len(p), ErrInvalid)
	}
	n, err := w.hashingWriter.Write(p)
	w.remainingBytes -= uint64(n)
	return n, err
}

// Close writes the checksum; it does not close the file.
func (w *Writer) Close() error {
	if w.remainingBytes > 0 {
		return fmt.Errorf("ending the backup %d bytes early: %w", w.remainingBytes, ErrInvalid)
	}
	if _, err := w.file.Write(w.checksum.Sum(nil)); err != nil {
		return fmt.Errorf("writing the backup's checksum: %w", err)
	}
	return nil
}

// Reader reads the state from one backup. It returns io.EOF only if the checksum matches.
type Reader struct {
	Header         Header
	file           io.Reader
	checksum       hash.Hash
	remainingBytes uint64
	finalErr       error // result of the checksum verification, set at the end of the state
}

// NewReader reads the header from file and returns a Reader for the state.
func NewReader(file io.Reader) (*Reader, error) {
	r := &Reader{file: file, checksum: sha256.New()}
	hashingReader := io.TeeReader(file, r.checksum)
	var prefix [len(magic) + 4]byte
	if _, err := io.ReadFull(hashingReader, prefix[:]); err != nil {
		return nil, fmt.Errorf("reading the backup's header: %w", errors.Join(ErrInvalid, err))
	}
	if string(prefix[:len(magic)]) != magic {
		return nil, fmt.Errorf("file begins with %q, want %q: %w", prefix[:len(magic)], magic, ErrInvalid)
	}
	headerSize := binary.BigEndian.Uint32(prefix[len(magic):])
	if headerSize > maxHeaderBytes {
		return nil, fmt.Errorf("header of %d bytes: %w", headerSize, ErrInvalid)
	}
	headerJSON := make([]byte, headerSize)
	if _, err := io.ReadFull(hashingReader, headerJSON); err != nil {
		return nil, fmt.Errorf("reading the backup's header: %w", errors.Join(ErrInvalid, err))
	}
	if err := json.Unmarshal(headerJSON, &r.Header); err != nil {
		return nil, fmt.Errorf("decoding the backup's header: %w", errors.Join(ErrInvalid, err))
	}
	r.remainingBytes = r.Header.Size
	return r, nil
}

// Read reads the next bytes of the state. The data is unverified until Read returns io.EOF.
func (r *Reader) Read(p []byte) (int, error) {
	if r.remainingBytes == 0 {
		if r.finalErr == nil {
			r.finalErr = r.verifyChecksum()
		}
		return 0, r.finalErr
	}
	n, err := r.file.Read(p[:min(uint64(len(p)), r.remainingBytes)])
	r.checksum.Write(p[:n])
	r.remainingBytes -= uint64(n)
	if errors.Is(err, io.EOF) {
		err = nil
		if r.remainingBytes > 0 {
			err = fmt.Errorf("file ends %d bytes early: %w", r.remainingBytes, ErrInvalid)
		}
	}
	return n, err
}

// verifyChecksum reads the trailing checksum and returns io.EOF if it matches.
func (r *Reader) verifyChecksum() error {
	var storedChecksum [sha256.Size]byte
	if _, err := io.ReadFull(r.file, storedChecksum[:]); err != nil {
		return fmt.Errorf("reading the backup's checksum: %w", errors.Join(ErrInvalid, err))
	}
	if [sha256.Size]byte(r.checksum.Sum(nil)) != storedChecksum {
		return fmt.Errorf("checksum mismatch: %w", ErrInvalid)
	}
	return io.EOF
}
