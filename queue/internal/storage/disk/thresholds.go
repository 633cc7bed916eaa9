package disk

const (
	// The default levels are defaultStepPercent of the disk apart, or maxStepBytes if that is less. The two
	// are equal on a disk of 20 GiB, so smaller disks use only the percentages.
	defaultStepPercent = 5
	maxStepBytes       = 1 << 30
	// hysteresisPercent is how many percentage points usage must fall below a threshold before the Level
	// drops. It prevents flapping. maxHysteresisBytes is its counterpart for a capped reserve.
	hysteresisPercent  = 2
	maxHysteresisBytes = maxStepBytes * hysteresisPercent / defaultStepPercent
)

// threshold holds the usage, in percent, at which a level begins, and the usage below which it ends.
type threshold struct{ begin, end float64 }

func thresholdAt(percent float64) threshold { return threshold{percent, percent - hysteresisPercent} }

func (t threshold) atLeast(u threshold) threshold {
	return threshold{max(t.begin, u.begin), max(t.end, u.end)}
}

func (t threshold) atMost(u threshold) threshold {
	return threshold{min(t.begin, u.begin), min(t.end, u.end)}
}

// thresholds holds the threshold of each level above LevelNormal.
type thresholds [LevelFull + 1]threshold

// thresholdsFor returns the effective thresholds on a disk. A percentage of a large disk is far more space
// than the queue needs, so a default level also waits until the free space has fallen to the level's cap.
func (l Limits) thresholdsFor(space Space) thresholds {
	t := thresholds{
		LevelRejectCalls:        thresholdAt(l.RejectCallsPercent),
		LevelTransferLeadership: thresholdAt(l.TransferLeadershipPercent),
		LevelFull:               thresholdAt((l.TransferLeadershipPercent + 100) / 2),
	}
	if space.usableBytes() <= 0 { // some network file systems report no size
		return t
	}
	reject := cappedThreshold(LevelRejectCalls, space)
	if l.IsTransferLeadershipExplicit {
		// Calls must stop well before the next level, or the queue would have no space to drain in.
		reject = reject.atMost(thresholdAt(l.TransferLeadershipPercent - defaultStepPercent))
	} else {
		for _, level := range []Level{LevelTransferLeadership, LevelFull} {
			t[level] = t[level].atLeast(cappedThreshold(level, space))
		}
	}
	if !l.IsRejectCallsExplicit {
		t[LevelRejectCalls] = t[LevelRejectCalls].atLeast(reject)
	}
	return t
}

// cappedThreshold returns the threshold at which only a level's largest reserve is free. The last level
// reserves one step, or what a snapshot needs if that is more. Each earlier level reserves one more step.
func cappedThreshold(level Level, space Space) threshold {
	reserve := max(maxStepBytes, space.SnapshotBytes) + int64(LevelFull-level)*maxStepBytes
	return threshold{100 - space.percentOf(reserve), 100 - space.percentOf(reserve+maxHysteresisBytes)}
}

// levelFor returns the level for a usage in percent, given the previous level.
func (t thresholds) levelFor(usedPercent float64, previousLevel Level) Level {
	for level := LevelFull; level > LevelNormal; level-- {
		limit := t[level].begin
		if level <= previousLevel {
			limit = t[level].end
		}
		if usedPercent >= limit {
			return level
		}
	}
	return LevelNormal
}
