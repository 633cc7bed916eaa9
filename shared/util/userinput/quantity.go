package userinput

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// durationUnits maps the unit names that time.ParseDuration does not know to their length.
var durationUnits = map[string]string{
	"": "", "d": "24h", "day": "24h", "days": "24h", "hour": "1h", "hours": "1h", "hr": "1h", "hrs": "1h",
	"min": "1m", "mins": "1m", "minute": "1m", "minutes": "1m", "sec": "1s", "secs": "1s", "second": "1s", "seconds": "1s",
	"msec": "1ms", "millisecond": "1ms", "milliseconds": "1ms",
}

// Duration parses a duration as a user typed it, such as 90s, 1h30m, 10 minutes, 2d, 1d12h or 00:05:00. A bare
// number is multiplied by bareNumberUnit. If that is 0, the only valid bare number is 0.
func Duration(text string, bareNumberUnit time.Duration) (time.Duration, bool) {
	text = strings.ToLower(Unquote(text))
	if d, err := time.ParseDuration(text); err == nil && (text != "0" || bareNumberUnit == 0) {
		return d, true
	}
	if d, ok := parseDaysAndRest(text); ok {
		return d, true
	}
	if clockParts := strings.Split(text, ":"); len(clockParts) == 3 {
		text = clockParts[0] + "h" + clockParts[1] + "m" + clockParts[2] + "s"
		d, err := time.ParseDuration(text)
		return d, err == nil && d >= 0 && !strings.ContainsAny(text, "+-")
	}
	numberEnd := strings.IndexFunc(text, func(r rune) bool { return r != '.' && (r < '0' || r > '9') })
	if numberEnd < 0 {
		numberEnd = len(text)
	}
	number, err := strconv.ParseFloat(text[:numberEnd], 64)
	if err != nil {
		return 0, false
	}
	unitName := strings.TrimSpace(text[numberEnd:])
	if unitLength, known := durationUnits[unitName]; known && unitName != "" {
		bareNumberUnit, _ = time.ParseDuration(unitLength)
	} else if d, err := time.ParseDuration("1" + unitName); unitName != "" && err == nil {
		bareNumberUnit = d
	} else if unitName != "" || bareNumberUnit == 0 {
		return 0, false
	}
	if d := number * float64(bareNumberUnit); d < math.MaxInt64 {
		return time.Duration(math.Round(d)), true
	}
	return 0, false
}

// parseDaysAndRest parses whole days that are followed by smaller units, as in 1d12h.
func parseDaysAndRest(text string) (time.Duration, bool) {
	number, rest, _ := strings.Cut(text, "d")
	days, err := strconv.ParseUint(number, 10, 32)
	if err != nil || rest == "" {
		return 0, false
	}
	d, err := time.ParseDuration(strconv.FormatUint(24*days, 10) + "h" + rest)
	return d, err == nil
}

// sizeUnits maps Kubernetes size suffixes, in lower case, to bytes.
var sizeUnits = map[string]float64{
	"": 1, "b": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12, "ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
}

// Size parses a non-negative number of bytes, such as 500000, 64Mi, 1.5G or 64 MiB. The suffix "m" is
// rejected as ambiguous: in Kubernetes it means a thousandth, which nobody intends.
func Size(text string) (int64, bool) {
	text = Unquote(text)
	numberEnd := strings.IndexFunc(text, func(r rune) bool { return r != '.' && (r < '0' || r > '9') })
	if numberEnd < 0 {
		numberEnd = len(text)
	}
	suffix := strings.TrimSpace(text[numberEnd:])
	if suffix == "m" {
		return 0, false
	}
	suffix = strings.ToLower(suffix)
	if len(suffix) > 1 {
		suffix = strings.TrimSuffix(suffix, "b")
	}
	unit, known := sizeUnits[suffix]
	number, err := strconv.ParseFloat(text[:numberEnd], 64)
	if size := number * unit; err == nil && known && size < math.MaxInt64 && (number == 0 || size >= 1) {
		return int64(size), true
	}
	return 0, false
}
