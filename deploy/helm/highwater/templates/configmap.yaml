# What differs from broker to broker by more than its id.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "highwater.name" . }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
data:
  {{- $external := .Values.external }}
  {{- range $id := untilStep 1 (add1 .Values.replicas | int) 1 }}
  {{- $own := get $.Values.brokers (toString $id) | default dict }}
  {{ $id }}.toml: |
    broker_id = {{ $id }}
    {{- with $own.rack }}
    {{- if $.Values.rackFromZone }}{{ fail "set rackFromZone or racks in brokers, not both" }}
    {{- end }}
    rack = {{ quote . }}
    {{- end }}
    {{- if $external.enabled }}
    {{- $host := $own.externalHost | default $external.host | replace "{id}" (toString $id) }}
    {{- if not $host }}{{ fail (printf "set external.host or brokers.%d.externalHost" $id) }}
    {{- end }}
    {{- $shared := not (or $own.externalHost (contains "{id}" $external.host)) }}
    {{- if and $shared (ne $external.type "NodePort") }}
    {{- fail "external.host needs {id}: clients must reach each broker by an address of its own" }}
    {{- end }}
    {{- range $protocol, $port := $external.ports }}
    {{- $bound := printf "%s:%v" $.Values.bindAddress $port }}
    {{- $dialled := include "highwater.externalPort" (list $.Values $protocol $id) }}
    server.{{ $protocol }}.named = "external={{ $bound }}@{{ $host }}:{{ $dialled }}"
    {{- end }}
    {{- end }}
  {{- end }}
