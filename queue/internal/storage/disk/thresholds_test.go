package disk

import (
	"log/slog"
	"math"
	"math/rand/v2"
	"syscall"
	"testing"
)

const mib, gib = 1 << 20, 1 << 30

// limitsOf returns the limits for two settings, where 0 means unset.
func limitsOf(reject, transfer float64) Limits {
	l := Limits{RejectCallsPercent: 85, TransferLeadershipPercent: 90}
	if reject != 0 {
		l.RejectCallsPercent = reject
		l.IsRejectCallsExplicit = true
	}
	if transfer != 0 {
		l.TransferLeadershipPercent = transfer
		l.IsTransferLeadershipExplicit = true
	}
	return l
}

// spaceOf returns the space of a disk that has another 5 % for root, as on ext4.
func spaceOf(usableBytes, freeBytes uint64) Space {
	rootBytes := usableBytes / 20
	return spaceFromStatfs(&syscall.Statfs_t{
		Bsize:  1,
		Blocks: usableBytes + rootBytes,
		Bfree:  freeBytes + rootBytes,
		Bavail: freeBytes,
	})
}

func TestReserves(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sizeGiB          uint64
		snapshotGiB      int64
		reject, transfer float64
		wantGiB          [3]float64
	}{
		"small volume":               {10, 0, 0, 0, [3]float64{1.5, 1, 0.5}},
		"large disk":                 {500, 0, 0, 0, [3]float64{3, 2, 1}},
		"large state":                {500, 10, 0, 0, [3]float64{12, 11, 10}},
		"state beyond a percentage":  {500, 30, 0, 0, [3]float64{32, 31, 25}},
		"state beyond all of them":   {500, 300, 0, 0, [3]float64{75, 50, 25}},
		"both set to their defaults": {500, 0, 85, 90, [3]float64{75, 50, 25}},
		"only refusal set":           {500, 0, 85, 0, [3]float64{75, 2, 1}},
		"only handover set":          {500, 0, 0, 90, [3]float64{75, 50, 25}},
		"only handover set, low":     {500, 0, 0, 88, [3]float64{75, 60, 30}},
		"only handover set, high":    {500, 0, 0, 98, [3]float64{35, 10, 5}},
	} {
		space := spaceOf(c.sizeGiB*gib, 0)
		space.SnapshotBytes = c.snapshotGiB * gib
		all := limitsOf(c.reject, c.transfer).thresholdsFor(space)
		for i, want := range c.wantGiB {
			if got := (100 - all[i+1].begin) / 100 * float64(c.sizeGiB); math.Abs(got-want) > 1e-6 {
				t.Errorf("%s: level %d reserves %g GiB, want %g", name, i+1, got, want)
			}
		}
	}
}

func TestDiskWithoutSizeIsNormal(t *testing.T) {
	t.Parallel()
	if got := limitsOf(0, 0).thresholdsFor(Space{}); got[LevelRejectCalls] != thresholdAt(85) {
		t.Errorf("thresholds %v, want the percentages", got)
	}
}

func TestThresholdProperties(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20_000) {
		r := rand.New(rand.NewPCG(seed, 0))
		l := limitsOf(float64(r.IntN(2))*(70+30*r.Float64()), float64(r.IntN(2))*(80+20*r.Float64()))
		if l.Validate() != nil {
			continue
		}
		space := spaceOf(uint64(math.Exp2(26+24*r.Float64())), 0)
		space.SnapshotBytes = r.Int64N(space.TotalBytes) >> r.IntN(20)
		got := l.thresholdsFor(space)
		check := func(holds bool, property string) {
			if !holds {
				t.Fatalf("seed %d: not true that %s: %+v on %+v gives %v", seed, property, l, space, got)
			}
		}
		percents := [...]float64{0, l.RejectCallsPercent, l.TransferLeadershipPercent, 50 + l.TransferLeadershipPercent/2}
		isExplicit := [...]bool{
			false, l.IsRejectCallsExplicit, l.IsTransferLeadershipExplicit, l.IsTransferLeadershipExplicit,
		}
		const epsilon = 1e-9
		for level := LevelRejectCalls; level <= LevelFull; level++ {
			this := got[level]
			below := got[level-1]
			check(this.end < this.begin && this.begin < 100, "a level can begin and end")
			check(this.begin >= percents[level], "no level begins before its percentage")
			check(100-this.begin+epsilon >= min(100-percents[level], space.percentOf(space.SnapshotBytes)),
				"a cap leaves space for a snapshot")
			minGap := min(percents[level]-percents[level-1], space.percentOf(gib), 5)
			check(this.begin-below.begin+epsilon >= minGap && this.end >= below.end, "the levels stay apart")
			if isExplicit[level] || space.usableBytes() < 20*gib {
				check(this == thresholdAt(percents[level]), "explicit values and small volumes use the percentage")
			} else if !l.IsTransferLeadershipExplicit {
				check(100-this.begin <= space.percentOf(3*gib+space.SnapshotBytes)+epsilon, "the reserve is capped")
			}
		}
	}
}

func TestLargeDiskFillsAndRecovers(t *testing.T) {
	t.Parallel()
	limits := limitsOf(0, 0)
	limits.BallastBytes = 8192
	space := spaceOf(500*gib, 20*gib)
	d, err := NewDisk(t.TempDir(), limits, func(string) (Space, error) { return space, nil },
		slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	type summary struct {
		level                                    Level
		ballastBytes, availableMiB, shortfallMiB int64
	}
	for _, step := range []struct {
		freeMiB uint64
		want    summary
	}{
		{20480, summary{LevelNormal, 8192, 17408, 0}},
		{3073, summary{LevelNormal, 8192, 1, 0}},
		{3071, summary{LevelRejectCalls, 8192, 0, 411}},
		{2047, summary{LevelTransferLeadership, 4096, 0, 1435}},
		{1023, summary{LevelFull, 4096, 0, 2459}},
		{1433, summary{LevelFull, 4096, 0, 2049}},
		{1434, summary{LevelTransferLeadership, 4096, 0, 2048}},
		{3481, summary{LevelRejectCalls, 4096, 409, 1}},
		{3482, summary{LevelNormal, 8192, 410, 0}},
	} {
		space = spaceOf(500*gib, step.freeMiB*mib)
		if err := d.Refresh(); err != nil {
			t.Fatal(err)
		}
		s := d.Status()
		got := summary{s.Level, s.BallastBytes, (s.AvailableBytes + mib/2) / mib, (s.ShortfallBytes + mib/2) / mib}
		if got != step.want {
			t.Errorf("%d MiB free: %+v, want %+v", step.freeMiB, got, step.want)
		}
	}
}
