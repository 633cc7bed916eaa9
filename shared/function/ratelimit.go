package function

import (
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// RateLimit is a number of attempts per period, such as "100/1m" or "5/s". The empty value means no limit, and an
// invalid one allows no attempt.
type RateLimit string

const (
	invalidRateLimit RateLimit = "invalid"

	maxRateLimitBytes  = 64
	maxRateLimitPeriod = 31 * 24 * time.Hour
)

// Interval returns the time between two attempts, which is 0 if there is no limit.
func (r RateLimit) Interval() (interval time.Duration, isValid bool) {
	if r == "" {
		return 0, true
	}
	countText, periodText, _ := strings.Cut(string(r), "/")
	count, err := strconv.ParseInt(strings.TrimSpace(countText), 10, 32)
	if err != nil || count < 1 || len(r) > maxRateLimitBytes {
		return 0, false
	}
	periodText = strings.TrimSpace(periodText)
	if !strings.ContainsFunc(periodText, unicode.IsDigit) {
		periodText = "1" + periodText
	}
	period, ok := userinput.Duration(periodText, 0)
	if !ok || period <= 0 || period > maxRateLimitPeriod {
		return 0, false
	}
	return (period + time.Duration(count) - 1) / time.Duration(count), true
}

func readRateLimit(s section) RateLimit {
	value, ok := s.get("RateLimit")
	if !ok || value == nil {
		return ""
	}
	text, isText := value.(string)
	if _, isValid := RateLimit(text).Interval(); !isText || !isValid {
		s.reportInvalid("RateLimit", value, `attempts per period of up to 31 days, such as "5/1s" or "100/1m"; `+
			"async calls wait until this is corrected")
		return invalidRateLimit
	}
	return RateLimit(text)
}
