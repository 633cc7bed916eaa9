package wire

import "sync"

var partBuffers sync.Pool // of *[PartSize]byte

// ClonePart copies a part of a large body, into recycled memory if there is some. With new memory for each part, a
// download would keep the garbage collector busy, and every copy would miss the CPU's cache.
func ClonePart(part []byte) []byte {
	buffer := []byte{}
	if len(part) > PartSize/2 {
		if recycled, ok := partBuffers.Get().(*[PartSize]byte); ok {
			buffer = recycled[:0]
		}
	}
	return append(buffer, part...)
}

// RecyclePart offers the memory of a part to ClonePart. Nothing may use the part afterwards.
func RecyclePart(part []byte) {
	if cap(part) >= PartSize {
		partBuffers.Put((*[PartSize]byte)(part[:PartSize]))
	}
}
