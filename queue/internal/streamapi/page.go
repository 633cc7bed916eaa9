package streamapi

import (
	"encoding/base64"
	"strconv"
	"strings"

	api "github.com/slimfaas/slimfaas/shared/api/streams"
)

func invalidPagination(detail string) error {
	return refuse(api.BadRequest("Invalid pagination.", detail))
}

// parseLimit returns the requested page size.
func (r *request) parseLimit() (int, error) {
	text, isSet := r.query["limit"]
	if !isSet {
		return api.DefaultPageSize, nil
	}
	limit, err := strconv.Atoi(text)
	if err != nil || limit < 1 || limit > api.MaxPageSize {
		return 0, refuse(api.BadRequest("Invalid limit; use 1 to 500.",
			"The parameter limit must be a whole number from 1 to 500."))
	}
	return limit, nil
}

// parsePage returns the page size, and the name after which the page starts. list identifies the list, so that a
// cursor of another list is refused.
func (r *request) parsePage(list string) (limit int, after string, err error) {
	limit, err = r.parseLimit()
	if err != nil || r.query["after"] == "" {
		return limit, "", err
	}
	decoded, err := base64.RawURLEncoding.DecodeString(r.query["after"])
	after, isOfList := strings.CutPrefix(string(decoded), list+"\x00")
	if err != nil || !isOfList {
		return 0, "", invalidPagination("The parameter after must be the NextCursor of the previous page of this list.")
	}
	return limit, after, nil
}

// newCursor returns the cursor for the page of a list that follows the item with the name last.
func newCursor(list, last string) *string {
	return new(base64.RawURLEncoding.EncodeToString([]byte(list + "\x00" + last)))
}
