"""Settings of pods: their identity and metadata, and the Secrets and ConfigMaps that they read."""

from typing import Annotated, Final, Literal

from pydantic import BeforeValidator, ConfigDict, Field

from sequencer_operator.api.common import INT_OR_STRING, Model, rule, rules

IMAGE_USER: Final = "10001"
"""User id under which the images run by default."""
AUTO_USER: Final = "Auto"

OBJECT_NAME: Final = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"
ObjectName = Annotated[str, Field(pattern=OBJECT_NAME, max_length=253)]
_VARIABLE: Final = r"^[A-Za-z_][A-Za-z0-9_]*$"
_LABEL_VALUE: Final = r"^([A-Za-z0-9]([-._A-Za-z0-9]*[A-Za-z0-9])?)?$"


def _one_of(where: str, *names: str) -> ConfigDict:
    count = " + ".join(f"(has(self.{name}) ? 1 : 0)" for name in names)
    message = f"{where} needs exactly one of {', '.join(names)}"
    return ConfigDict(json_schema_extra=rules(rule(f"{count} == 1", message)))


class Pod(Model):
    """Settings of all pods of a resource."""

    service_account_name: ObjectName | None = None
    """Service account, for example for the workload identity of a cloud. Pods get no token for the Kubernetes API."""
    priority_class_name: ObjectName | None = None
    """Priority class, as in a pod."""
    labels: Annotated[
        dict[str, Annotated[str, Field(pattern=_LABEL_VALUE, max_length=63)]],
        Field(
            max_length=32,
            json_schema_extra=rules(
                rule(
                    "self.all(key, !key.startsWith('sequencer.dev/') && key != 'app.kubernetes.io/name'"
                    " && key != 'app.kubernetes.io/managed-by')",
                    "pod.labels must not contain the operator's labels: sequencer.dev/*, app.kubernetes.io/name and "
                    "app.kubernetes.io/managed-by",
                )
            ),
        ),
    ] = {}
    """Additional labels."""
    annotations: Annotated[dict[str, Annotated[str, Field(max_length=4096)]], Field(max_length=32)] = {}
    """Additional annotations. Those that the operator sets take precedence."""


class ClusterPod(Pod):
    """Settings of all pods of a cluster."""

    user_id: Annotated[
        str,
        Field(
            max_length=10,
            json_schema_extra={
                INT_OR_STRING: True,
                **rules(
                    rule(
                        "string(self).matches('^(Auto|[1-9][0-9]{0,8}|1[0-9]{9})$')",
                        "pod.userId must be Auto, or a number from 1 to 1999999999",
                    ),
                    rule(
                        "string(self) == string(oldSelf)",
                        "pod.userId is immutable, since that user owns the data: restore into a new cluster",
                    ),
                ),
            },
        ),
        BeforeValidator(lambda found: str(found) if isinstance(found, int) else found),
    ] = IMAGE_USER
    """User and group id of the containers, also of those of the cluster's services. With `Auto`, the pods name none,
    so that OpenShift chooses it."""


class KeySelector(Model):
    """Key of a Secret or ConfigMap."""

    name: ObjectName
    """Name of the object, in the namespace of this resource."""
    key: Annotated[str, Field(pattern=r"^[-._A-Za-z0-9]+$", max_length=253)]
    """Key whose value the variable gets."""
    optional: bool | None = None
    """Whether pods start without the variable if the object or key is missing."""


class FieldSelector(Model):
    """Field of the pod."""

    field_path: Annotated[str, Field(min_length=1, max_length=512)]
    """Path of the field, such as `metadata.name`."""
    api_version: Literal["v1"] | None = None
    """Version of the pod's schema."""


class ResourceSelector(Model):
    """Limit or request of the container."""

    resource: Annotated[str, Field(min_length=1, max_length=64)]
    """Its name, such as `limits.memory`."""
    divisor: Annotated[str, Field(min_length=1, max_length=8)] | None = None
    """Unit of the value, such as `1Mi`."""


class VariableSource(Model):
    """Source of the value of a variable."""

    model_config = _one_of("valueFrom", "secretKeyRef", "configMapKeyRef", "fieldRef", "resourceFieldRef")

    secret_key_ref: KeySelector | None = None
    """Key of a Secret."""
    config_map_key_ref: KeySelector | None = None
    """Key of a ConfigMap."""
    field_ref: FieldSelector | None = None
    """Field of the pod."""
    resource_field_ref: ResourceSelector | None = None
    """Limit or request of the container."""


class EnvironmentVariable(Model):
    """Environment variable."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule("!has(self.value) || !has(self.valueFrom)", "a variable has either value or valueFrom"),
            rule(
                "!self.name.matches('^SEQUENCER_(CLUSTER|ADDRESSES|REPLICA|HOST|POD)$')",
                "env must not set SEQUENCER_CLUSTER, SEQUENCER_ADDRESSES, SEQUENCER_REPLICA, SEQUENCER_HOST or "
                "SEQUENCER_POD, which identify the replica",
            ),
        )
    )

    name: Annotated[str, Field(pattern=_VARIABLE, max_length=128)]
    """Variable name."""
    value: Annotated[str, Field(max_length=4096)] = ""
    """Variable value."""
    # Variables without it must keep the hash that they had in the first release.
    value_from: Annotated[VariableSource | None, Field(exclude_if=lambda found: found is None)] = None
    """Source of the value, as in a pod."""


class ObjectSelector(Model):
    """Secret or ConfigMap."""

    name: ObjectName
    """Name of the object, in the namespace of this resource."""
    optional: bool | None = None
    """Whether pods start without it if it is missing."""


class VariablesSource(Model):
    """Object whose keys become environment variables."""

    model_config = _one_of("envFrom", "secretRef", "configMapRef")

    secret_ref: ObjectSelector | None = None
    """A Secret."""
    config_map_ref: ObjectSelector | None = None
    """A ConfigMap."""
    prefix: Annotated[str, Field(pattern=_VARIABLE, max_length=64)] | None = None
    """Text in front of the name of each variable."""


class Mount(Model):
    """Read-only directory with one file for each key of a Secret or ConfigMap."""

    model_config = _one_of("a mount", "secret", "configMap")

    secret: ObjectName | None = None
    """Name of a Secret, in the namespace of this resource."""
    config_map: ObjectName | None = None
    """Name of a ConfigMap, in the namespace of this resource."""
    path: Annotated[
        str,
        Field(
            pattern=r"^(/\.?[-_A-Za-z0-9][-._A-Za-z0-9]*)+$",
            max_length=200,
            json_schema_extra=rules(
                rule(
                    "!self.matches('^/((etc|opt|var|var/lib)$|(etc|opt|var/lib)/sequencer|tmp(/|$))')",
                    "the path of a mount must not cover or enter /etc/sequencer*, /opt/sequencer*, "
                    "/var/lib/sequencer* or /tmp: choose another one, such as /etc/app",
                ),
                rule(
                    "!self.matches('^/(app|usr|usr/local|(usr/|usr/local/)?(bin|lib))$')",
                    "a mount at this path would hide the code or Python: choose another one, such as /etc/app",
                ),
            ),
        ),
    ]
    """Directory in the container."""
    optional: bool | None = None
    """Whether pods start with an empty directory if the object is missing."""
    live: bool | None = None
    """Whether the program reads changed files by itself. A change of the content then replaces no pod; Kubernetes
    updates the files within about a minute."""


class ReferenceState(Model):
    """Content of a Secret or ConfigMap that pods read, as the operator has last seen it."""

    name: str
    """Kind and name of the object, and the key if pods read only one."""
    digest: str
    """Hash of the content with a secret key of the cluster, so that nobody can test a guess against it."""
    changed_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})] | None = None
    """Time of the last change. The operator replaces older pods that read this content."""
