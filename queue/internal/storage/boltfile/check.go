// Package boltfile checks the structure of a bbolt file. bbolt trusts its pages: on a damaged one it may skip keys or
// crash in a goroutine of its own, and on a damaged meta page it silently goes back by one transaction.
package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"syscall"

	"go.etcd.io/bbolt"
)

// ErrStructure means that a file's pages do not form a tree that bbolt could have written.
var ErrStructure = errors.New("invalid database structure")

// Sizes in bytes, and flags, of bbolt's file format.
const (
	pageHeaderSize   = 16 // ID (8), flags (2), number of elements (2), number of overflow pages (4)
	elementSize      = 16
	bucketHeaderSize = 16 // root page (8), sequence (8); if the root is 0, an inline page follows
	metaSize         = 64 // page size at 8, root page at 16, transaction ID at 48, checksum at 56

	flagBranchPage = 1
	flagLeafPage   = 2
	flagMetaPage   = 4
	flagBucket     = 1
)

var order = binary.NativeEndian

// ItemCheck checks a key and value of a bucket. Its arguments are valid only during the call.
type ItemCheck func(bucket, key, value []byte) error

// Check checks a file before bbolt opens it. It leaves a file that is missing, empty or locked to bbolt. checkItem
// may be nil.
func Check(path string, checkItem ItemCheck) error {
	return withMappedFile(path, func(f *os.File, content []byte) error {
		if errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
			return nil
		}
		// A child process that is being started would otherwise keep the lock after f is closed.
		defer func() { _ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }()
		return checkFile(content, checkItem)
	})
}

// CheckIdle is like Check, for a file that the caller has open and is not writing to.
func CheckIdle(path string, checkItem ItemCheck) error {
	return withMappedFile(path, func(_ *os.File, content []byte) error { return checkFile(content, checkItem) })
}

func checkFile(content []byte, checkItem ItemCheck) error {
	meta, err := readMeta(content, 0)
	if err != nil {
		return err
	}
	pageSize := uint64(order.Uint32(meta[8:]))
	second, err := readMeta(content, pageSize)
	if err != nil {
		return err
	}
	if order.Uint64(second[48:]) > order.Uint64(meta[48:]) {
		meta = second
	}
	return newChecker(content, pageSize, checkItem).checkPage(order.Uint64(meta[16:]), nil, nil)
}

// CheckTx checks the pages that a read transaction sees.
func CheckTx(tx *bbolt.Tx) error {
	_, err := usedPages(tx)
	return err
}

// usedPages checks the pages that a read transaction sees, and reports for each page of the file whether it is one
// of them.
func usedPages(tx *bbolt.Tx) (isUsed []bool, err error) {
	err = withMappedFile(tx.DB().Path(), func(_ *os.File, content []byte) error {
		c := newChecker(content, uint64(tx.DB().Info().PageSize), nil)
		isUsed = c.isUsed
		return c.checkPage(uint64(tx.Cursor().Bucket().Root()), nil, nil)
	})
	return isUsed, err
}

func withMappedFile(path string, check func(f *os.File, content []byte) error) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	content, err := syscall.Mmap(int(f.Fd()), 0, int(info.Size()), syscall.PROT_READ, syscall.MAP_SHARED)
	if err == nil {
		err = check(f, content)
		err = errors.Join(err, syscall.Munmap(content))
	}
	if err != nil {
		return fmt.Errorf("checking %s: %w", path, err)
	}
	return nil
}

// readMeta returns the content of the meta page at offset. It fits in one sector, so no torn write can damage it.
func readMeta(content []byte, offset uint64) ([]byte, error) {
	if uint64(len(content)) >= offset+pageHeaderSize+metaSize {
		hasHeader := order.Uint64(content[offset:]) == min(offset, 1) && order.Uint16(content[offset+8:]) == flagMetaPage
		meta := content[offset+pageHeaderSize:][:metaSize]
		sum := fnv.New64a()
		_, _ = sum.Write(meta[:56]) // never fails
		if hasHeader && sum.Sum64() == order.Uint64(meta[56:]) && order.Uint32(meta[8:]) >= pageHeaderSize+metaSize {
			return meta, nil
		}
	}
	return nil, fmt.Errorf("meta page at byte %d: %w", offset, ErrStructure)
}

type checker struct {
	content   []byte
	pageSize  uint64
	isUsed    []bool // by page ID
	checkItem ItemCheck
	bucket    []byte // the name of the bucket that is being checked
}

func newChecker(content []byte, pageSize uint64, checkItem ItemCheck) *checker {
	isUsed := make([]bool, uint64(len(content))/pageSize)
	return &checker{content: content, pageSize: pageSize, isUsed: isUsed, checkItem: checkItem}
}

func pageError(id uint64, problem string) error {
	return fmt.Errorf("page %d %s: %w", id, problem, ErrStructure)
}

// checkPage checks a page and its descendants. Their keys must be at least low and, unless high is nil, below high.
func (c *checker) checkPage(id uint64, low, high []byte) error {
	if id >= uint64(len(c.isUsed)) {
		return pageError(id, "is outside the file")
	}
	header := c.content[id*c.pageSize:]
	end := id + 1 + uint64(order.Uint32(header[12:]))
	if order.Uint64(header) != id || end > uint64(len(c.isUsed)) {
		return pageError(id, "has a wrong header")
	}
	for i := id; i < end; i++ {
		if c.isUsed[i] {
			return pageError(i, "is used twice")
		}
		c.isUsed[i] = true
	}
	return c.checkElements(id, c.content[id*c.pageSize:end*c.pageSize], low, high)
}

func (c *checker) checkElements(id uint64, page, low, high []byte) error {
	elements, ok := parseElements(page)
	if !ok {
		return pageError(id, "has a wrong type, item count or item size")
	}
	for i, e := range elements {
		next := high
		if i+1 < len(elements) {
			next = elements[i+1].key
		}
		var err error
		switch {
		case bytes.Compare(e.key, low) < 0 || (next != nil && bytes.Compare(e.key, next) >= 0):
			err = pageError(id, "has keys out of order")
		case e.isBranch:
			err = c.checkPage(e.child, e.key, next)
		case e.flags == 0:
			if c.checkItem != nil {
				err = c.checkItem(c.bucket, e.key, e.value)
			}
		case e.flags != flagBucket || len(e.value) < bucketHeaderSize:
			err = pageError(id, "has an item of a wrong type")
		default:
			err = c.checkBucket(id, e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkBucket checks the bucket that element e of page id describes.
func (c *checker) checkBucket(id uint64, e element) error {
	inner := *c
	inner.bucket = e.key
	root := order.Uint64(e.value)
	if root == 0 {
		return inner.checkElements(id, e.value[bucketHeaderSize:], nil, nil)
	}
	if len(e.value) != bucketHeaderSize {
		return pageError(id, "has an inline bucket with a root page")
	}
	return inner.checkPage(root, nil, nil)
}

// element is a key with its child page, or with its flags and value.
type element struct {
	key, value []byte
	isBranch   bool
	child      uint64
	flags      uint32
}

// parseElements parses a page. bbolt writes the keys and values directly after the elements and without gaps, so
// their positions reveal a wrong count.
func parseElements(page []byte) (elements []element, ok bool) {
	if len(page) < pageHeaderSize {
		return nil, false
	}
	flags := order.Uint16(page[8:])
	count := uint64(order.Uint16(page[10:]))
	offset := pageHeaderSize + count*elementSize
	if (flags != flagBranchPage && flags != flagLeafPage) || offset > uint64(len(page)) {
		return nil, false
	}
	if count == 0 {
		return nil, flags == flagLeafPage && len(bytes.TrimLeft(page[pageHeaderSize:], "\x00")) == 0
	}
	elements = make([]element, count)
	for i := range count {
		e := &elements[i]
		start := pageHeaderSize + i*elementSize
		fields := page[start:] // position (4), key size (4), and child (8) or value size (4); a leaf starts with flags (4)
		valueSize := uint64(0)
		e.isBranch = flags == flagBranchPage
		if e.isBranch {
			e.child = order.Uint64(fields[8:])
		} else {
			e.flags = order.Uint32(fields)
			fields = fields[4:]
			valueSize = uint64(order.Uint32(fields[8:]))
		}
		keyEnd := offset + uint64(order.Uint32(fields[4:]))
		if start+uint64(order.Uint32(fields)) != offset || keyEnd+valueSize > uint64(len(page)) {
			return nil, false
		}
		e.key = page[offset:keyEnd]
		offset = keyEnd + valueSize
		e.value = page[keyEnd:offset]
	}
	return elements, true
}
