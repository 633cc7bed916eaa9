//go:build unix

package sockowner

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func finderOf(groups ...int) *Finder {
	return NewFinder(func(context.Context) ([]int, error) { return groups, nil })
}

func connBetween(client, server string) Conn {
	return Conn{Client: netip.MustParseAddrPort(client), Server: netip.MustParseAddrPort(server)}
}

func TestFindsGroupByBothEnds(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	opened := connBetween(conn.LocalAddr().String(), conn.RemoteAddr().String())
	own := syscall.Getpgrp()
	for name, c := range map[string]struct {
		finder *Finder
		conn   Conn
		want   int
	}{
		"own connection":                     {finderOf(own+1, own), opened, own},
		"group that is not asked for":        {finderOf(own + 1), opened, 0},
		"same source port to another server": {finderOf(own), connBetween(opened.Client.String(), "127.0.0.1:1"), 0},
	} {
		if got, err := c.finder.Find(t.Context(), c.conn); got != c.want || err != nil {
			t.Errorf("%s: Find() = %d, %v, want %d", name, got, err, c.want)
		}
	}
}

func TestFindsChildWithOwnGroup(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	opened := connBetween(client.LocalAddr().String(), client.RemoteAddr().String())
	socket, err := client.File()
	if err != nil {
		t.Fatal(err)
	}
	child := exec.CommandContext(t.Context(), "cat")
	child.Stdin = socket
	child.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := errors.Join(child.Start(), socket.Close(), client.Close()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = child.Wait() }) // the test's context has killed it
	own := syscall.Getpgrp()
	if got, err := finderOf(own).Find(t.Context(), opened); got != own || err != nil {
		t.Errorf("Find() = %d, %v, want %d", got, err, own)
	}
	if _, err := exec.LookPath("lsof"); err == nil && scanWithLsof([]int{own})[opened] != own {
		t.Error("lsof does not find the child's connection")
	}
}

func TestFindFailsWithoutGroups(t *testing.T) {
	want := errors.New("no supervisor")
	finder := NewFinder(func(context.Context) ([]int, error) { return nil, want })
	if got, err := finder.Find(t.Context(), Conn{}); got != 0 || !errors.Is(err, want) {
		t.Errorf("Find() = %d, %v, want 0, %v", got, err, want)
	}
}

func TestFloodOfLookupsScansOneFifthOfTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const scanTime, floodTime = 10 * time.Millisecond, time.Minute
		conn := connBetween("127.0.0.1:1", "127.0.0.1:2")
		finder := newScanningFinder(func(context.Context) ([]int, error) { return []int{7}, nil })
		var scanning time.Duration
		finder.scan = func([]int) owners {
			<-time.After(scanTime)
			scanning += scanTime
			return owners{conn: 7}
		}
		end := time.Now().Add(floodTime)
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				for time.Now().Before(end) {
					calledAt := time.Now()
					got, err := finder.find(t.Context(), conn)
					if waited := time.Since(calledAt); got != 7 || err != nil || waited > 12*scanTime {
						t.Errorf("Find() = %d, %v after %v, want 7 within two periods", got, err, waited)
						return
					}
					<-time.After(time.Millisecond)
				}
			})
		}
		callers.Wait()
		if limit := (floodTime + 2*scanBurst) / scanPeriodFactor; scanning > limit {
			t.Errorf("scans took %v of %v, want at most %v", scanning, floodTime, limit)
		}
	})
}

func TestOwnersAmongTheOutputOfLsof(t *testing.T) {
	processes := parseLsof([]byte("p6\ng6\nR8\nf3\nn[::1]:5->[::1]:8\n" + // a child of 8
		"p8\ng7\nR1\nfcwd\nn/a g6\nf3\nn127.0.0.1:80\nf4\nn[::1]:5->[::1]:6\n" +
		"p9\ng9\nR9\nf3\nn[::1]:5->[::1]:7\n"))
	got := ownersAmong(processes, []int{7})
	want := owners{
		connBetween("[::1]:5", "[::1]:6"): 7, connBetween("[::1]:5", "[::1]:7"): 0, connBetween("[::1]:5", "[::1]:8"): 7,
	}
	if !maps.Equal(got, want) {
		t.Errorf("ownersAmong() = %v, want %v", got, want)
	}
}
