"""caldav-client.py ADDRESS: what a calendar program does on its first day, with python3-caldav as ada."""
import datetime
import sys

import caldav

EVENT = """BEGIN:VCALENDAR
VERSION:2.0
PRODID:-//slimfaas//apps//EN
BEGIN:VEVENT
UID:{uid}
DTSTAMP:20261217T120000Z
DTSTART:202612{day}T120000Z
DTEND:202612{day}T130000Z
SUMMARY:{summary}
END:VEVENT
END:VCALENDAR
"""


def found(calendar, first, last):
    """The summaries of a range of days, by a REPORT."""
    events = calendar.date_search(datetime.datetime(2026, 12, first), datetime.datetime(2026, 12, last))
    return sorted(e.vobject_instance.vevent.summary.value for e in events)


def expect(what, got, want):
    if got != want:
        sys.exit(f"{what}: {got}, want {want}")


client = caldav.DAVClient(sys.argv[1], username="ada", password="engine")
principal = client.principal()
expect("calendars of a new user", [c.name for c in principal.calendars()], [])
work = principal.make_calendar(name="Work", cal_id="work")
work.save_event(EVENT.format(uid="one", day=18, summary="Standup"))
work.save_event(EVENT.format(uid="two", day=20, summary="Review"))

# All from anew: by the addresses that the server gives.
[work] = client.principal().calendars()
expect("name", work.get_properties([caldav.dav.DisplayName()])["{DAV:}displayname"], "Work")
expect("events of a day", found(work, 18, 19), ["Standup"])
event = work.event_by_uid("one")
event.vobject_instance.vevent.summary.value = "Breakfast"
event.save()
expect("after a change", found(work, 17, 21), ["Breakfast", "Review"])
work.event_by_uid("two").delete()
expect("after a deletion", found(work, 17, 21), ["Breakfast"])
print("all as it should be")
