package boltfile

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestIntactFilePassesAndFlippedHeadersFail(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoFreelistSync: true})
	must(t, err)
	random := rand.New(rand.NewPCG(1, 2))
	for round := range 90 { // the bucket grows and is emptied several times
		must(t, db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte("b"))
			must(t, err)
			for range 200 {
				key := fmt.Append(nil, random.IntN(300))
				if round%20 < 4 || round >= 80 {
					must(t, b.Put(key, make([]byte, random.IntN(3000))))
				} else {
					must(t, b.Delete(key))
				}
			}
			return nil
		}))
		must(t, db.View(CheckTx))
	}
	pageSize := db.Info().PageSize
	offsets := []int{pageHeaderSize + 48, pageSize + pageHeaderSize + 48} // in both meta pages
	must(t, db.View(func(tx *bbolt.Tx) error {
		for i := range 12 { // ID, flags and count, of a leaf and of a branch
			offsets = append(offsets, int(tx.Cursor().Bucket().Root())*pageSize+i, int(tx.Bucket([]byte("b")).Root())*pageSize+i)
		}
		return nil
	}))
	must(t, db.Close())
	content, err := os.ReadFile(path)
	must(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	for _, offset := range offsets {
		must(t, Check(path, nil))
		for bit := range 8 {
			f.WriteAt([]byte{content[offset] ^ 1<<bit}, int64(offset))
			if err := Check(path, nil); !errors.Is(err, ErrStructure) {
				t.Errorf("bit %d of byte %d: %v", bit, offset, err)
			}
		}
		f.WriteAt(content[offset:offset+1], int64(offset))
	}
}
