package settings

import (
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/caarlos0/env/v11"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// normalizeValue removes quotes and white space around a value, and makes a list comma-separated. In a list
// of networks, it converts a single address such as 10.0.0.5 to 10.0.0.5/32.
func normalizeValue(t reflect.Type, value string) string {
	if !isList(t) {
		return userinput.Unquote(value)
	}
	// The nil means that no item may contain a semicolon, so every semicolon separates items.
	items := userinput.SplitList(value, nil)
	if t.Kind() == reflect.Slice && t.Elem() == reflect.TypeFor[netip.Prefix]() {
		for i, item := range items {
			if address, err := netip.ParseAddr(item); err == nil {
				address = address.Unmap()
				items[i] = netip.PrefixFrom(address, address.BitLen()).String()
			}
		}
	}
	return strings.Join(items, ",")
}

// isList reports whether a setting of type t is a comma-separated list.
func isList(t reflect.Type) bool { return t.Kind() == reflect.Slice }

// byteSizeWords are the words in a setting's name that mark it as a size in bytes.
var byteSizeWords = []string{"BYTES", "BODY"}

// parsers returns lenient parsers for the types that people write in several ways: booleans, durations and
// sizes.
func (f field) parsers() map[reflect.Type]env.ParserFunc {
	parsers := map[reflect.Type]env.ParserFunc{
		reflect.TypeFor[bool](): func(text string) (any, error) {
			value, ok := userinput.Bool(text)
			return value, errorUnless(ok, "yes, no, on and off are also accepted")
		},
		reflect.TypeFor[time.Duration](): func(text string) (any, error) {
			value, ok := userinput.Duration(text, f.implicitUnit())
			return value, errorUnless(ok, "a number with a unit, such as 500ms, 30s or 1h30m")
		},
	}
	isByteSize := slices.ContainsFunc(strings.Split(f.tagName, "_"), func(word string) bool {
		return slices.Contains(byteSizeWords, word)
	})
	for _, intType := range []reflect.Type{reflect.TypeFor[int](), reflect.TypeFor[int64](), reflect.TypeFor[uint64]()} {
		if isByteSize {
			parsers[intType] = func(text string) (any, error) {
				size, ok := userinput.Size(text)
				return reflect.ValueOf(size).Convert(intType).Interface(), errorUnless(ok,
					"a number of bytes, such as 1048576 or 1Mi")
			}
		}
	}
	return parsers
}

// implicitUnit returns the unit of a duration given as a bare number: seconds if the default is at least a
// second. Otherwise it returns 0 to require a unit, because 500 could mean seconds or milliseconds.
func (f field) implicitUnit() time.Duration {
	if defaultValue, err := time.ParseDuration(f.structField.Tag.Get("envDefault")); err == nil &&
		defaultValue >= time.Second {
		return time.Second
	}
	return 0
}

func errorUnless(ok bool, hint string) error {
	if ok {
		return nil
	}
	return errors.New(hint)
}

// bounds returns the range from the field's `within:"min,max"` tag. hasBounds is false if there is no such
// tag.
func (f field) bounds() (minValue, maxValue int64, hasBounds bool) {
	minText, maxText, hasBounds := strings.Cut(f.structField.Tag.Get("within"), ",")
	if !hasBounds {
		return 0, 0, false
	}
	minValue, _ = strconv.ParseInt(minText, 10, 64)
	maxValue, _ = strconv.ParseInt(maxText, 10, 64)
	return minValue, maxValue, true
}

// clampToBounds limits a number to the field's bounds. It returns any other text unchanged.
func (f field) clampToBounds(value string) string {
	minValue, maxValue, hasBounds := f.bounds()
	n, ok := userinput.Size(value)
	if !hasBounds || !ok || (n >= minValue && n <= maxValue) {
		return value
	}
	return strconv.FormatInt(min(max(n, minValue), maxValue), 10)
}
