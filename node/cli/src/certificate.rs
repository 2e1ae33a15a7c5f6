//! `heronry certificate`: revoking the certificate of one client.

use std::path::{Path, PathBuf};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::{Args, Subcommand};
use heronry_node_admin::{
    calls,
    devices::{CertificateName, CertificateRevocation, DeviceCertificate},
};
use heronry_node_config::Config;
use serde_json::json;

use super::{Failure, client, operate::utc, output::Form, say};

#[derive(Debug, Subcommand)]
pub(super) enum CertificateCommand {
    /// End the connections of one certificate, and refuse it from now on
    Revoke(RevokeArgs),
    /// Print the revoked certificates, one a line
    List {
        /// Print a JSON object a line
        #[arg(long)]
        json: bool,
    },
    /// Take a revocation back
    Restore {
        /// The certificate's id, as `list` prints it
        id: String,
    },
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(super) struct RevokeArgs {
    /// The device that has last logged in with it: an account, or account/client identifier
    device: Option<String>,
    /// Its id, as `heronry device show` prints it
    #[arg(long)]
    id: Option<String>,
    /// Its file
    #[arg(long)]
    file: Option<PathBuf>,
}

pub(super) fn run(command: CertificateCommand, form: Form, config: &Config) -> Result<(), Failure> {
    match command {
        CertificateCommand::Revoke(RevokeArgs { device, id, file }) => {
            let pem = file.as_deref().map(certificates_in).transpose()?;
            let revoked = client::operate_for_long(
                config,
                calls::revoke_certificate(&CertificateRevocation { device, id, pem }),
            )?;
            form.print(json!(revoked), format_args!("revoked {}", line(&revoked)));
        }
        CertificateCommand::List { json } => {
            for revoked in client::list(config, calls::list_revoked_certificates)? {
                say(if json {
                    json!(revoked).to_string()
                } else {
                    line(&revoked)
                });
            }
        }
        CertificateCommand::Restore { id } => {
            let which = CertificateName { id };
            client::operate(config, calls::restore_certificate(&which))?;
            form.print(
                json!({ "restored": which.id }),
                format_args!("{} is no longer revoked", which.id),
            );
        }
    }
    Ok(())
}

/// As PEM, without the key that the file may have too.
fn certificates_in(file: &Path) -> Result<String, Failure> {
    let block = |der| {
        format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            STANDARD.encode(der)
        )
    };
    Ok(heronry_node_tls::read_certificates(file)?
        .into_iter()
        .map(block)
        .collect())
}

fn line(certificate: &DeviceCertificate) -> String {
    match (&certificate.serial, certificate.expires) {
        (Some(serial), Some(end)) => format!("{}  serial {serial}  expires {}", certificate.id, utc(end.0)),
        _ => certificate.id.clone(),
    }
}
