package postgres

import (
	"cmp"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// target is a parsed URL. Its configuration sends no search_path at startup, which poolers reject.
type target struct {
	*pgxpool.Config
	searchPath        string // the URL's parameter
	optionsSearchPath string // from libpq's options parameter or PGOPTIONS
}

// parseURL also reads the password file and the certificates.
func parseURL(url string) (t target, err error) {
	if t.Config, err = pgxpool.ParseConfig(url); err != nil {
		return t, err
	}
	c := t.ConnConfig
	take := func(key string) string {
		defer delete(c.RuntimeParams, key)
		return c.RuntimeParams[key]
	}
	t.searchPath = take("search_path")
	options := take("options")
	if options, t.optionsSearchPath = cutSearchPath(options); options != "" {
		c.RuntimeParams["options"] = options
	}
	name := cmp.Or(take("application_name"), take("fallback_application_name"), "strandline")
	c.RuntimeParams["application_name"] = name
	if mode := take("gssencmode"); mode != "" && mode != "disable" && mode != "prefer" {
		return t, fmt.Errorf("gssencmode=%s is not supported: use sslmode", mode)
	}
	dialer, err := keepAliveDialer(take)
	if err != nil {
		return t, err
	}
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, connectTimeout)
	c.DialFunc = dialSocket(dialer)
	c.DefaultQueryExecMode = pgx.QueryExecModeCacheStatement // rows are read in the binary format
	c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	return t, nil
}

// cutSearchPath removes search_path from the server's command-line options, and returns its value.
func cutSearchPath(options string) (rest, searchPath string) {
	setting := regexp.MustCompile(`(?:^|\s)(?:-c\s*|--)search[_-]path=((?:\\.|[^\s\\])*)`)
	for _, match := range setting.FindAllStringSubmatch(options, -1) {
		searchPath = match[1]
	}
	return strings.TrimSpace(setting.ReplaceAllString(options, "")), searchPath
}

// keepAliveDialer applies libpq's keepalive parameters, which pgx would send to the server.
func keepAliveDialer(take func(key string) string) (*net.Dialer, error) {
	values := map[string]int{"keepalives": 1}
	for _, key := range []string{"keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count"} {
		if text := take(key); text != "" {
			n, err := strconv.ParseUint(text, 10, 15)
			if err != nil {
				return nil, fmt.Errorf("%s=%s in the URL must be a number from 0 to 32767", key, text)
			}
			values[key] = int(n)
		}
	}
	if values["keepalives"] == 0 {
		return &net.Dialer{KeepAlive: -1}, nil
	}
	return &net.Dialer{KeepAliveConfig: net.KeepAliveConfig{
		Enable:   true,
		Idle:     time.Duration(values["keepalives_idle"]) * time.Second,
		Interval: time.Duration(values["keepalives_interval"]) * time.Second,
		Count:    values["keepalives_count"],
	}}, nil
}

func checkSchemaName(schema string) error {
	if !regexp.MustCompile(`^[a-z_][a-z0-9_]{0,62}$`).MatchString(schema) {
		return fmt.Errorf("search_path %q must be one schema name of lower-case letters, digits and underscores", schema)
	}
	return nil
}
