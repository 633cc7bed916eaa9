package disk

import "os"

// writeZeros writes size zero bytes to f. It is the fallback for file systems without fallocate.
func writeZeros(f *os.File, size int64) error {
	zeros := make([]byte, 1<<20)
	for remainingBytes := size; remainingBytes > 0; remainingBytes -= int64(len(zeros)) {
		if _, err := f.Write(zeros[:min(remainingBytes, int64(len(zeros)))]); err != nil {
			return err
		}
	}
	return nil
}
