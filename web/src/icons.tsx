// SPDX-License-Identifier: LGPL-2.1-or-later
// The symbols of the kinds of objects, on a grid of 16 by 16.
const outlines = {
  cluster: "M1.5 3.5h5v10h-5zM9.5 3.5h5v10h-5zM3 6h2M11 6h2M6.5 10.5h3",
  host: "M3.5 1.5h9v13h-9zM5.5 4.5h5M5.5 7h5M7.5 11.5h1",
  folder: "M1.5 3.5h5l1.5 2h6.5v8h-13z",
  pool: "M8 1.5a6.5 6.5 0 1 0 0 13a6.5 6.5 0 0 0 0-13zM8 1.5v6.5l5.6 3.3M8 8l-5.6 3.3",
  datastore: "M2.5 4c0-2.7 11-2.7 11 0v8c0 2.7-11 2.7-11 0zM2.5 4c0 2.7 11 2.7 11 0",
  network: "M6 1.5h4v4h-4zM1.5 10.5h4v4h-4zM10.5 10.5h4v4h-4zM8 5.5v2.5M3.5 10.5v-2.5h9v2.5",
  vm: "M1.5 2.5h13v9h-13zM5 14.5h6M8 11.5v3",
};
export type IconName = keyof typeof outlines;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={outlines[name]} />
    </svg>
  );
}
