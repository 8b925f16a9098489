# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds every object that references lead to, and reads each of its properties in both ways."""
import os
import re
from typing import Any, Iterator

import pyVmomi
from inventory import PC, content, service, web
from pyVmomi import VmomiSupport, vmodl

# By type: how many objects CI reads.  Folders lead to the others.
SAMPLES = {"Folder": 100, "ResourcePool": 2}
ATTEMPTS = 5  # for clocks
MEASUREMENTS = re.compile(r"(\w+Usage|uptime\w*) = \d+")  # on a busy host, no two reads agree


def fetch(entity: Any, name: str) -> Any:
    """pyVmomi 8 reads an attribute with Fetch."""
    return getattr(entity, name)


def retrieve(entity: Any, name: str) -> Any:
    spec = PC.FilterSpec(objectSet=[PC.ObjectSpec(obj=entity)],
                         propSet=[PC.PropertySpec(type=type(entity), pathSet=[name])])
    found, = COLLECTOR.RetrieveContents([spec])
    if found.missingSet:
        raise found.missingSet[0].fault
    return found.propSet[0].val if found.propSet else None


def outcome(read: Any, entity: Any, name: str) -> tuple[str, Any]:
    try:
        value = read(entity, name)
    except vmodl.MethodFault as fault:
        return fault._wsdlName, None
    text = str(None if isinstance(value, list) and not value else value)
    return MEASUREMENTS.sub(r"\1 = measured", text), value


def references(value: Any) -> Iterator[Any]:
    if isinstance(value, VmomiSupport.ManagedObject):
        yield value
    elif isinstance(value, list):
        for item in value:
            yield from references(item)
    elif isinstance(value, VmomiSupport.DataObject):
        for member in value._GetPropertyList():
            yield from references(getattr(value, member.name))


def read_both_ways(entity: Any, name: str) -> Any:
    for _ in range(ATTEMPTS):
        (fetched, value), (retrieved, _) = outcome(fetch, entity, name), outcome(retrieve, entity, name)
        if fetched == retrieved:
            assert fetched != "NotSupported", f"{entity}.{name} cannot be read"
            return value
    raise AssertionError(f"{entity}.{name}: Fetch gives {fetched}, and RetrieveProperties {retrieved}")


def compare_all(*more: Any) -> set[str]:
    """Returns the types that it has found."""
    seen: set[Any] = set()
    pending = [service, web, *more]
    while pending:
        entity = pending.pop(0)
        if entity in seen:
            continue
        seen.add(entity)
        alike = sum(other._wsdlName == entity._wsdlName for other in seen)
        if alike > SAMPLES.get(entity._wsdlName, 1) and not os.environ.get("LUNETTE_SLOW"):
            continue
        for info in entity._GetPropertyList():
            if VmomiSupport.IsChildVersion(service._stub.version, info.version):
                pending += references(read_both_ways(entity, info.name))
    return {entity._wsdlName for entity in seen}


assert "pyvmomi13" in pyVmomi.__file__, "this needs the pyVmomi of scripts/fetch-pyvmomi"
COLLECTOR = content.propertyCollector
