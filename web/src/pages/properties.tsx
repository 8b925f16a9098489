// SPDX-License-Identifier: LGPL-2.1-or-later
// OVF properties: those of a package that is being imported, and those of a VM.
import { run, type Transfer, useQuery } from "../api";
import { ask, Choice, Lines, Text, type Values } from "../dialog";
import { nameOf, refOf, type Vm } from "../inventory";
import { Action, Card, Facts } from "../widgets";

export interface Property {
  key: string;
  type: string;
  default: string;
  value?: string;
  category: string;
  label: string;
  description: string;
  configurable: boolean;
  secret: boolean;
  choices?: string[];
}

/** OVF has no type for a text of several lines, so the name must tell. */
const MANY_LINES = /(public|authorized|ssh).?keys?|user.?data|certificate/i;

/** A package may write a boolean in lower case. */
const defaultOf = ({ type, default: value }: Property): string =>
  type === "boolean" ? value.charAt(0).toUpperCase() + value.slice(1).toLowerCase() : value;

function Field({ property }: { property: Property }) {
  const field = { label: property.label || property.key, name: property.key, value: property.default, optional: true };
  const choices = property.type === "boolean" ? ["True", "False"] : property.choices;
  if (choices)
    return <Choice {...field} value={defaultOf(property)} options={property.default ? choices : ["", ...choices]} />;
  const isLong = property.type.startsWith("string") && !property.secret && MANY_LINES.test(property.key);
  if (isLong || property.default.includes("\n")) return <Lines {...field} />;
  return <Text {...field} secret={property.secret} />;
}

/** "submit" gets the values that differ from their defaults. */
export function askForProperties(
  name: string,
  button: string,
  properties: Property[],
  submit: (values: Values, transfer: Transfer) => Promise<unknown>,
  abandon?: () => void,
): void {
  ask({
    abandon,
    title: `Properties of ${name}`,
    button,
    body: properties.map((property, i) => (
      <div key={property.key}>
        {property.category && property.category !== properties[i - 1]?.category && <h3>{property.category}</h3>}
        <Field property={property} />
        <small>{property.description}</small>
      </div>
    )),
    submit(values, _files, transfer) {
      const changed = properties.filter((property) => values[property.key] !== defaultOf(property));
      return submit(Object.fromEntries(changed.map(({ key }) => [key, values[key]])), transfer);
    },
  });
}

/** A password is never shown, so its empty field means no change. */
export function VmProperties({ vm }: { vm: Vm }) {
  const properties = useQuery<{ properties: Property[] }>("properties", { vm: refOf(vm) }).data?.properties ?? [];
  const fields = properties
    .filter((property) => property.configurable)
    .map((property) => ({ ...property, default: property.secret ? "" : (property.value ?? "") }));
  const edit = () =>
    askForProperties(
      nameOf(vm),
      "Save",
      fields,
      async (property) => Object.keys(property).length && run("set", { vm: refOf(vm), property }),
    );
  if (!properties.length) return null;
  return (
    <Card
      title="OVF properties"
      actions={
        fields.length > 0 && (
          <Action needs="set" run={edit}>
            Edit
          </Action>
        )
      }
    >
      <Facts of={Object.fromEntries(properties.map(({ key, value }) => [key, value || "Not set"]))} />
    </Card>
  );
}
