package deploy

import (
	"testing"
	"time"
)

func systemdNode(t *testing.T) node {
	t.Helper()
	unit := read(t, files+"strandline.service")
	grace, err := time.ParseDuration(directive(t, unit, "TimeoutStopSec=") + "s")
	check(t, err)
	return node{
		host:      "host",
		config:    read(t, files+directive(t, unit, "ExecStart=/usr/local/bin/strandline serve --config /etc/strandline/")),
		volume:    "/var/lib/" + directive(t, unit, "StateDirectory="),
		tokenFile: "/etc/strandline/tokens",
		grace:     grace,
	}
}

func TestSystemd(t *testing.T) {
	s := newSite(t)
	p := s.start(systemdNode(t))[0]
	s.roundTrip(p.Kafka, 1)
	s.get(p.Admin+"/v1/topics", token)
	check(t, p.Stop(t.Context()))
}
