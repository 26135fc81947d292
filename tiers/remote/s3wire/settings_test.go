package s3wire_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

const lifecycleXML = `<?xml version="1.0" encoding="UTF-8"?>
<LifecycleConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">
  <Rule><ID>whole</ID><Status>Enabled</Status><Filter><Prefix></Prefix></Filter><Expiration><Days>30</Days></Expiration></Rule>
  <Rule><ID>old form</ID><Status>Disabled</Status><Prefix>p/</Prefix><Expiration><Date>2026-01-01T00:00:00Z</Date></Expiration></Rule>
  <Rule><ID>both</ID><Status>Enabled</Status><Filter><And><Prefix>p/topics/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter>
    <Transition><Days>1</Days><StorageClass>GLACIER</StorageClass></Transition>
    <Transition><Days>0</Days><StorageClass>GLACIER_IR</StorageClass></Transition></Rule>
  <Rule><ID>clean</ID><Status>Enabled</Status><Filter><Prefix>p/</Prefix></Filter>
    <NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration>
    <AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>
</LifecycleConfiguration>`

// Both drivers read the same of a bucket's settings.
func TestSettings(t *testing.T) {
	t.Parallel()
	want := []remote.LifecycleRule{
		{ID: "whole", Enabled: true, Expires: true, ExpireDays: 30},
		{ID: "old form", Prefix: "p/", Expires: true},
		{ID: "both", Enabled: true, Prefix: "p/topics/", Filtered: true, Tagged: true, Moves: []string{"GLACIER", "GLACIER_IR"}},
		{ID: "clean", Enabled: true, Prefix: "p/", OldVersions: true, AbortAfter: 48 * time.Hour},
	}
	for driver := range drivers {
		s, err := settingsOf(t, driver, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/xml")
			if r.URL.Query().Has("versioning") {
				fmt.Fprint(w, `<VersioningConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Status>Suspended</Status></VersioningConfiguration>`)
				return
			}
			if r.URL.Query().Has("object-lock") {
				w.WriteHeader(http.StatusNotFound)
				return
			}
			fmt.Fprint(w, lifecycleXML)
		})
		if err != nil || s.Prefix != "p/" || s.Versioning != "Suspended" || len(s.Unread) > 0 {
			t.Errorf("%s: %+v, %v", driver, s, err)
		}
		if !slices.EqualFunc(s.Rules, want, func(a, b remote.LifecycleRule) bool { return fmt.Sprint(a) == fmt.Sprint(b) }) {
			t.Errorf("%s: %+v", driver, s.Rules)
		}
	}
}

func TestLifecycleRulesOfOtherStores(t *testing.T) {
	t.Parallel()
	type rule = remote.LifecycleRule
	google := func(action, conditions string) string {
		return "<Action>" + action + "</Action><Condition>" + conditions + "</Condition>"
	}
	for text, want := range map[string][]rule{
		google("<Delete/>", "<Age>30</Age>"): {
			{Expires: true, ExpireDays: 30, OldVersions: true},
		},
		google("<Delete/>", "<Age>3</Age><IsLive>false</IsLive>"):                   {{OldVersions: true}},
		google("<Delete/>", "<DaysSinceNoncurrentTime>3</DaysSinceNoncurrentTime>"): {{OldVersions: true}},
		google("<Delete/>", "<IsLive>true</IsLive><Moon>full</Moon>"):               {{Expires: true, Filtered: true}},
		google("<AbortIncompleteMultipartUpload/>", "<Age>1</Age>"):                 {{AbortAfter: 24 * time.Hour}},
		google("<SetStorageClass>COLDLINE</SetStorageClass>", "<Age>1</Age>"):       {{Moves: []string{"COLDLINE"}}},
		google("<Shred/>", "<MatchesPrefix><Prefix>a/</Prefix><Prefix>p/</Prefix></MatchesPrefix>"): {
			{Prefix: "a/", Unknown: []string{"Shred"}}, {Prefix: "p/", Unknown: []string{"Shred"}},
		},
		google("<Delete/>", "<NumberOfNewerVersions>1</NumberOfNewerVersions>"): {{OldVersions: true, KeepsVersions: true}},
		"<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>" +
			"<NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>": {
			{OldVersions: true, KeepsVersions: true},
		},
		"<Expiration><Days>7</Days></Expiration>":                       {{Expires: true, ExpireDays: 7}},
		"<AllVersionsExpiration><Days>7</Days></AllVersionsExpiration>": {{Expires: true, ExpireDays: 7}},
		"<Expiration><Days>soon</Days><Hours>1</Hours></Expiration>":    {{Unknown: []string{"Days", "Hours"}}},
		"<Status>Enabled</Status><Freeze/>":                             {{Unknown: []string{"Freeze"}}},
		"<Filter><Tag/><And/></Filter><Expiration/><Transition/>":       {{}},
	} {
		for i := range want {
			want[i].ID, want[i].Enabled = "#1", true
		}
		for driver := range drivers {
			s, err := settingsOf(t, driver, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Query().Has("versioning") {
					fmt.Fprint(w, "<VersioningConfiguration/>")
					return
				}
				fmt.Fprint(w, "<LifecycleConfiguration><Rule>"+text+"</Rule></LifecycleConfiguration>")
			})
			if err != nil || len(s.Unread) > 0 || !reflect.DeepEqual(s.Rules, want) {
				t.Errorf("%s: %s: %+v, %v", driver, text, s, err)
			}
		}
	}
}

func TestAnotherDocumentIsNoSetting(t *testing.T) {
	t.Parallel()
	for driver := range drivers {
		for _, body := range []string{"", "<ListBucketResult/>", "<Error><Code>InternalError</Code></Error>"} {
			s, err := settingsOf(t, driver, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Query().Has("object-lock") {
					w.WriteHeader(http.StatusForbidden)
					return
				}
				fmt.Fprint(w, body)
			})
			if err != nil || len(s.Unread) != 3 {
				t.Errorf("%s: %q: %+v, %v", driver, body, s, err)
			}
		}
	}
}

// A setting that may not be read is reported, and the other is still read. A bucket without rules
// is not an error.
func TestSettingsThatCannotBeRead(t *testing.T) {
	t.Parallel()
	for driver := range drivers {
		s, err := settingsOf(t, driver, func(w http.ResponseWriter, r *http.Request) {
			code, status := "NoSuchLifecycleConfiguration", http.StatusNotFound
			if r.URL.Query().Has("versioning") {
				code, status = "AccessDenied", http.StatusForbidden
			}
			w.Header().Set("Content-Type", "application/xml")
			w.WriteHeader(status)
			fmt.Fprintf(w, `<Error><Code>%s</Code><Message>no</Message></Error>`, code)
		})
		if err != nil || len(s.Unread) != 1 || !errors.Is(s.Unread["versioning"], remote.ErrDenied) || len(s.Rules) != 0 {
			t.Errorf("%s: %+v, %v", driver, s, err)
		}
	}
}

// A store that does not know the question, as versitygw does not, has no rules.
func TestSettingsThatTheStoreDoesNotHave(t *testing.T) {
	t.Parallel()
	for driver := range drivers {
		s, err := settingsOf(t, driver, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/xml")
			w.WriteHeader(http.StatusNotImplemented)
			fmt.Fprint(w, `<Error><Code>NotImplemented</Code><Message>no</Message></Error>`)
		})
		if why := s.Unread["lifecycle"]; err != nil || !errors.Is(why, errors.ErrUnsupported) || strings.Contains(why.Error(), "checksum") {
			t.Errorf("%s: %+v, %v", driver, s, err)
		}
	}
}

// The call itself succeeds against the real server.
func TestSettingsOfTheRealStore(t *testing.T) {
	t.Parallel()
	each(t, func(t on) {
		b, ok := open(t, t.driver, t.bucket).(remote.SettingsReader)
		if !ok {
			t.Fatal("the driver cannot report the settings")
		}
		s, err := b.Settings(t.Context())
		if err != nil || s.Prefix != "p/" || s.Versioning == "Enabled" || len(s.Rules) > 0 {
			t.Errorf("%+v, %v", s, err)
		}
	})
}

func settingsOf(t *testing.T, driver string, respond http.HandlerFunc) (remote.Settings, error) {
	t.Helper()
	srv := httptest.NewServer(respond)
	t.Cleanup(srv.Close)
	b, err := drivers[driver](t.Context(), s3wire.Config{
		Bucket: "bucket", Prefix: "p", Endpoint: srv.URL, Credentials: s3wire.Credentials{AccessKey: "a", SecretKey: "s"},
	}.WithDefaults())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	return b.(remote.SettingsReader).Settings(t.Context())
}

func TestConcerns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rule, ours string
		want       bool
	}{{"", "", true}, {"", "p/", true}, {"p/", "", true}, {"p", "p/", true}, {"p/topics/", "p/", true}, {"q/", "p/", false}, {"p/", "pp/", false}} {
		if got := (remote.LifecycleRule{Enabled: true, Prefix: c.rule}).Concerns(c.ours); got != c.want {
			t.Errorf("a rule for %q concerns %q: %t", c.rule, c.ours, got)
		}
		if (remote.LifecycleRule{Prefix: c.rule}).Concerns(c.ours) {
			t.Errorf("a rule that is off concerns %q", c.ours)
		}
	}
}
