package access

import "strings"

// Hidden takes the place of a policy's settings in the audit log, because they may hold a secret such as a salt.
const Hidden = "hidden"

// AuditedValue returns what the audit log shows as the value of a topic setting. It also hides the value
// under a mistyped name, since rejected requests are logged too.
func AuditedValue(setting, value string) string {
	if strings.HasSuffix(setting, ".config") || strings.HasPrefix(strings.TrimSpace(value), "{") {
		return Hidden
	}
	return value
}
