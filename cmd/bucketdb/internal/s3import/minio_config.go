package s3import

import (
	"errors"
	"regexp"
	"strings"
)

// MinIOConfig has the webhook targets in the text that "mc admin config export" prints.
type MinIOConfig struct {
	targets map[string]map[string]string // their settings, by the name in their ARN
	// whole means that it is an export. "mc admin config get" prints one subsystem, and leaves out tokens.
	whole bool
}

var (
	// A target that is disabled is a comment, and so is an environment variable.
	targetLine   = regexp.MustCompile(`^(?:# )?notify_webhook(?::(\S+))?(?:\s|$)`)
	variableLine = regexp.MustCompile(`^# MINIO_NOTIFY_WEBHOOK_(ENDPOINT|AUTH_TOKEN|CLIENT_CERT)(?:_([^=]+))?=(.*)$`)
	// A value with spaces is in quotes, and those inside it are not escaped.
	targetSetting = regexp.MustCompile(`([a-z_]+)=(?:"(.*?)"(?:\s|$)|(\S*))`)
)

// ParseMinIOConfig reads that text. Its errors quote none of it, because it has secrets.
func ParseMinIOConfig(text string) (*MinIOConfig, error) {
	c := &MinIOConfig{targets: map[string]map[string]string{}}
	target := func(name string) map[string]string {
		if name == "" {
			name = "_"
		}
		if c.targets[name] == nil {
			c.targets[name] = map[string]string{}
		}
		return c.targets[name]
	}
	var variables [][]string
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		c.whole = c.whole || strings.HasPrefix(line, "api ")
		if m := variableLine.FindStringSubmatch(line); m != nil {
			variables = append(variables, m)
		} else if m := targetLine.FindStringSubmatch(line); m != nil {
			settings := target(m[1])
			for _, s := range targetSetting.FindAllStringSubmatch(line[len(m[0]):], -1) {
				settings[s[1]] = s[2] + s[3]
			}
		}
	}
	for _, m := range variables { // they override what is stored
		target(m[2])[strings.ToLower(m[1])] = m[3]
	}
	if len(c.targets) == 0 {
		return nil, errors.New("it has no notify_webhook line: give the plain text that 'mc admin config export ALIAS' prints")
	}
	return c, nil
}
