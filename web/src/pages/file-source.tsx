// SPDX-License-Identifier: LGPL-2.1-or-later
// A file for a dialog: one that a datastore has, or one that is uploaded for it.
import { useState } from "preact/hooks";
import { isAdmin, report, run, type Transfer } from "../api";
import { Choice, Upload } from "../dialog";
import { uploadNew } from "./files";

/** The fields "stored" and "file".  Choosing one clears the other. */
export function FileSource(props: { label: string; files: string[]; upload: string; accept: string }) {
  const [choices, setChoices] = useState(0);
  const [uploads, setUploads] = useState(0);
  return (
    <>
      <Choice
        key={`stored ${uploads}`}
        label={props.label}
        name="stored"
        optional
        options={[["", "None"], ...props.files]}
        change={() => setChoices(choices + 1)}
      />
      {isAdmin() && (
        <Upload
          key={`file ${choices}`}
          label={props.upload}
          accept={props.accept}
          change={() => setUploads(uploads + 1)}
        />
      )}
    </>
  );
}

/** Uploads a file once, however often its dialog is submitted. */
export class StagedUpload {
  private staged?: { file: File; path: string };

  /** Returns the path of the file on the datastore.  An earlier choice is deleted there. */
  async choose(datastore: string, file: File | undefined, transfer: Transfer): Promise<string | undefined> {
    const path = file && `[${datastore}] ${file.name}`;
    if (this.staged?.file === file && this.staged?.path === path) return path;
    await this.discard();
    if (!file) return undefined;
    await uploadNew(datastore, [], file, transfer);
    this.staged = { file, path: path! };
    return path;
  }

  discard = async (): Promise<void> => {
    const path = this.staged?.path;
    this.staged = undefined;
    if (path) await run("file.delete", { path }).catch(report);
  };
}
