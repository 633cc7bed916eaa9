package ports

import (
	"net"
	"path/filepath"
	"testing"
)

// pages chooses the ports of two edges.
func pages(t *testing.T, b *Block, path string, first, second int) Book {
	t.Helper()
	wants := []Want{{Process: "a", Use: "page", Liked: first}, {Process: "b", Use: "page", Liked: second}}
	book, err := b.Choose(path, wants, none)
	if err != nil {
		t.Fatal(err)
	}
	return book
}

func TestALikedPortOrTheNextFreeOne(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	block := take(t, path)
	expect := func(when string, b *Block, path string, first, second int) {
		t.Helper()
		book := pages(t, b, path, 19631, 19632)
		if book["a"]["page"] != first || book["b"]["page"] != second || book["a"][Former("page")] != 0 {
			t.Errorf("%s: %v", when, book)
		}
	}
	other, err := net.Listen("tcp", "127.0.0.1:19631")
	if err != nil {
		t.Fatal(err)
	}
	expect("while another program has the port", block, path, 19633, 19632)
	other.Close()
	expect("when the port is free again", block, path, 19631, 19632)
	expect("beside a stack that does not listen yet", take(t, path+"2"), path+"2", 19635, 19634)
}

func TestThePortOfAnEarlierReleaseIsKeptBesideTheLikedOne(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	block := take(t, path)
	old := pages(t, block, path, 0, 0)
	for range 2 {
		book := pages(t, block, path, 19731, 65536) // the second has no port to move to
		if a := book["a"]; a["page"] != 19731 || a[Former("page")] != old["a"]["page"] ||
			book["b"]["page"] != old["b"]["page"] {
			t.Errorf("%v became %v", old, book)
		}
	}
}
