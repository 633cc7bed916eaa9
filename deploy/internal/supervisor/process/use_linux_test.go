package process

import (
	"testing"
	"time"
)

func TestAFamilyCountsWithAllItsProcessesAndSharedPagesOnce(t *testing.T) {
	t.Parallel()
	const held = 20_000_000
	family := func(name, forks string) (int64, time.Duration) {
		// The first shell holds nothing, as npm. The second holds the memory and forks, as gunicorn.
		p := run(t, name, "sh", "-c", `(x=$(head -c 20000000 /dev/zero | tr '\0' x)
			for i in `+forks+`; do (sleep 600; true) & done; echo set; wait); true`)
		defer p.Stop(nil)
		awaitLog(t, p.Name, "set")
		memory, processor, err := p.Uses()
		if err != nil {
			t.Fatal(err)
		}
		return memory, processor
	}
	one, processor := family("one-fork", "1")
	five, _ := family("five-forks", "1 2 3 4 5")
	if one < held || five < held || five > one+held/2 || processor <= 0 {
		t.Errorf("%d bytes are held: %d count with one fork, %d with five; they took %v", held, one, five, processor)
	}
}
