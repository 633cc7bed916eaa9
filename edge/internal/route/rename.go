package route

import (
	"cmp"
	"net/url"
	"strings"
)

// SetName replaces the name of the route's function. ForwardedPrefix stays as it is.
func (r *Route) SetName(name string) { r.sentName, r.Name = r.SentName(), name }

// SentName returns Name as it was before SetName.
func (r *Route) SentName() string { return cmp.Or(r.sentName, r.Name) }

// Renamed returns r with the function or job that it names replaced as the maps say. The path and the query that a
// function receives stay as they are, and so does ForwardedPrefix.
func (r Route) Renamed(functions, jobs map[string]string) Route {
	renameJob := func(name string) string { return cmp.Or(jobs[strings.ToLower(name)], name) }
	switch r.Family {
	case Job, JobRun, JobLogs, JobCancel, JobSchedule, JobSchedules:
		r.Name = renameJob(r.Name)
	case ExplainJob:
		r.Params = []string{renameJob(r.Params[0])}
	case Stream:
		r.Subpath = renameSubscriber(r.Subpath, functions)
	}
	if name := functions[r.Name]; name != "" && r.Family.NamesFunction() && !r.RoutedByHost {
		r.SetName(name)
	}
	if r.Family.IsOperatorOnly() {
		if query, err := url.ParseQuery(r.Query); err == nil && functions[query.Get("function")] != "" {
			query.Set("function", functions[query.Get("function")])
			r.Query = query.Encode()
		}
	}
	return r
}

// renameSubscriber renames the function in a stream's subpath of the form /functions/NAME/….
func renameSubscriber(subpath string, functions map[string]string) string {
	segments := strings.Split(subpath, "/")
	if len(segments) > 2 && strings.EqualFold(segments[1], "functions") {
		name, _ := url.PathUnescape(segments[2]) // an invalid name stays
		segments[2] = cmp.Or(functions[name], segments[2])
	}
	return strings.Join(segments, "/")
}
