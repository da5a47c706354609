//! Configures the library for a bucket of S3, GCS or Azure.
//!
//! Only the variables of the chosen source of credentials are read. The library would otherwise try one source after
//! the other, and end at the instance's metadata service.

use std::path::Path;
use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as S3Key};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ClientOptions, ObjectStore, RetryConfig};
use seedlog_base::config::store::Store;
use seedlog_base::http_client::Url;
use seedlog_base::tls::verifier::Verifier;

use crate::connector::{Connector, Server};
use crate::flags::{Credentials, OpenError, RemoteFlags};

/// Looks up an environment variable.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The metadata service of EC2 and of Azure.
const METADATA_SERVICE: &str = "http://169.254.169.254";
const ECS_AGENT: &str = "http://169.254.170.2";
/// The agents of ECS and EKS, which run on the host itself. As in AWS's own libraries, only they get a token without TLS.
const AGENT_HOSTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "fd00:ec2::23"];

struct Setup<'a> {
    flags: &'a RemoteFlags,
    variables: Variables<'a>,
    credentials: Credentials,
    servers: Vec<Server>,
}

fn is_agent(url: &str) -> bool {
    Url::parse(url).is_some_and(|it| AGENT_HOSTS.contains(&&it.address.host[..]))
}

/// Finishes a builder. The library's three share no trait.
macro_rules! build {
    ($builder:expr, $servers:expr) => {{
        // The core retries, because only it knows whether the operation is still wanted.
        let builder = $builder.with_retry(RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        });
        // The connector has decided on plain HTTP already.
        let builder = builder.with_client_options(ClientOptions::new().with_allow_http(true));
        let builder = builder.with_http_connector(Connector::to($servers));
        let store = builder.build().map_err(OpenError::from);
        store.map(|it| Arc::new(it) as Arc<dyn ObjectStore>)
    }};
}

impl Setup<'_> {
    fn optional(&self, names: &[&str]) -> Option<String> {
        names
            .iter()
            .find_map(|it| (self.variables)(it).filter(|it| !it.is_empty()))
    }

    fn required(&self, names: &[&str]) -> Result<String, OpenError> {
        let missing = || {
            OpenError::flags(format!(
                "this --remote-store and --remote-credentials need the variable {}",
                names[0]
            ))
        };
        let value = self.optional(names).ok_or_else(missing)?;
        // The library panics at a value that no header can hold.
        if value.contains(char::is_control) {
            return Err(OpenError::flags(format!(
                "{} has a line break or another control character",
                names[0]
            )));
        }
        Ok(value)
    }

    /// Lets the library contact this server. `name` is the flag or the variable that has named it.
    fn allow(
        &mut self,
        name: &str,
        text: String,
        is_plain_by_design: bool,
    ) -> Result<String, OpenError> {
        let url = Url::parse(&text).filter(|it| it.uri.query().is_none());
        let url = url.ok_or_else(|| {
            OpenError::flags(format!(
                "{name}: expected https://HOST[:PORT], without a user, a password or a query"
            ))
        })?;
        if !(url.has_tls()
            || url.address.is_loopback()
            || is_plain_by_design
            || self.flags.remote_insecure)
        {
            return Err(OpenError::flags(format!(
                "{name}: {} is not on loopback, so plain HTTP needs --remote-insecure",
                url.address
            )));
        }
        // A provider's own source of credentials has a public certificate.
        let is_named = name.starts_with("--") || self.optional(&[name]).is_some();
        let trusted =
            url.has_tls().then(
                || match self.flags.remote_ca.as_ref().filter(|_| is_named) {
                    Some(path) => Store::read("--remote-ca", path),
                    None => Store::system_roots("--remote-ca"),
                },
            );
        let verifier = trusted
            .transpose()?
            .map(|it| Verifier::new(&it))
            .transpose()?;
        let tls = verifier.map(|it| Arc::new(it.into_client().with_no_client_auth()));
        self.servers.push(Server::new(url, tls));
        Ok(text.trim_end_matches('/').into())
    }

    fn allow_store(&mut self, default: String) -> Result<String, OpenError> {
        let endpoint = self.flags.remote_endpoint.clone().unwrap_or(default);
        self.allow("--remote-endpoint", endpoint, false)
    }

    /// Allows the source of credentials that this variable names, or else the provider's.
    fn allow_source(&mut self, variable: &str, default: &str) -> Result<String, OpenError> {
        let url = self.optional(&[variable]).unwrap_or(default.into());
        self.allow(variable, url, self.credentials != Credentials::WebIdentity)
    }

    fn s3_credentials(
        &mut self,
        builder: AmazonS3Builder,
        region: &str,
    ) -> Result<AmazonS3Builder, OpenError> {
        let mut settings = Vec::new();
        match self.credentials {
            Credentials::Key => {
                settings.push((S3Key::AccessKeyId, self.required(&["AWS_ACCESS_KEY_ID"])?));
                settings.push((
                    S3Key::SecretAccessKey,
                    self.required(&["AWS_SECRET_ACCESS_KEY"])?,
                ));
                if self.optional(&["AWS_SESSION_TOKEN"]).is_some() {
                    settings.push((S3Key::Token, self.required(&["AWS_SESSION_TOKEN"])?));
                }
            }
            Credentials::WebIdentity => {
                let sts = format!("https://sts.{region}.amazonaws.com");
                settings.push((
                    S3Key::WebIdentityTokenFile,
                    self.required(&["AWS_WEB_IDENTITY_TOKEN_FILE"])?,
                ));
                settings.push((S3Key::RoleArn, self.required(&["AWS_ROLE_ARN"])?));
                settings.push((
                    S3Key::RoleSessionName,
                    self.optional(&["AWS_ROLE_SESSION_NAME"])
                        .unwrap_or("seedlog".into()),
                ));
                settings.push((
                    S3Key::StsEndpoint,
                    self.allow_source("AWS_ENDPOINT_URL_STS", &sts)?,
                ));
            }
            Credentials::Container => {
                match self.optional(&["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"]) {
                    Some(path) => {
                        self.allow(
                            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
                            ECS_AGENT.into(),
                            true,
                        )?;
                        settings.push((S3Key::ContainerCredentialsRelativeUri, path));
                    }
                    None => {
                        let url = self.required(&["AWS_CONTAINER_CREDENTIALS_FULL_URI"])?;
                        let is_agent = is_agent(&url);
                        settings.push((
                            S3Key::ContainerCredentialsFullUri,
                            self.allow("AWS_CONTAINER_CREDENTIALS_FULL_URI", url, is_agent)?,
                        ));
                        settings.push((
                            S3Key::ContainerAuthorizationTokenFile,
                            self.required(&["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"])?,
                        ));
                    }
                }
            }
            Credentials::Instance => {
                settings.push((
                    S3Key::MetadataEndpoint,
                    self.allow_source("AWS_EC2_METADATA_SERVICE_ENDPOINT", METADATA_SERVICE)?,
                ));
            }
        }
        Ok(settings
            .into_iter()
            .fold(builder, |it, (key, value)| it.with_config(key, value)))
    }

    fn s3(mut self, bucket: &str) -> Result<Arc<dyn ObjectStore>, OpenError> {
        let names = ["AWS_REGION", "AWS_DEFAULT_REGION"];
        let region = match (&self.flags.remote_endpoint, self.optional(&names)) {
            (Some(_), None) => "us-east-1".into(),
            _ => self.required(&names)?,
        };
        let endpoint = self.allow_store(format!("https://s3.{region}.amazonaws.com"))?;
        let builder = self.s3_credentials(AmazonS3Builder::new(), &region)?;
        // TLS protects the payload, and each upload is read back. A signature would hash every byte once more.
        let builder = builder.with_unsigned_payload(endpoint.starts_with("https:"));
        let builder = builder
            .with_bucket_name(bucket)
            .with_region(region)
            .with_endpoint(endpoint);
        build!(builder.with_disable_bulk_delete(true), self.servers)
    }

    fn gcs(mut self, bucket: &str) -> Result<Arc<dyn ObjectStore>, OpenError> {
        let endpoint = self.allow_store("https://storage.googleapis.com".into())?;
        let mut builder = GoogleCloudStorageBuilder::new();
        if self.credentials == Credentials::Key {
            builder = builder
                .with_service_account_path(self.required(&["GOOGLE_APPLICATION_CREDENTIALS"])?);
        } else {
            // On GKE, the metadata service also stands for a workload's identity.
            let host = self
                .optional(&["GCE_METADATA_HOST"])
                .unwrap_or("metadata.google.internal".into());
            self.allow("GCE_METADATA_HOST", format!("http://{host}"), true)?;
            // After any failure the library asks this address instead, and reports only that second failure.
            self.servers
                .last_mut()
                .into_iter()
                .for_each(|it| it.alias = Url::parse(METADATA_SERVICE));
            let home = self.optional(&["HOME"]).unwrap_or_default();
            let login =
                Path::new(&home).join(".config/gcloud/application_default_credentials.json");
            if login.exists() {
                return Err(OpenError::flags(format!(
                    "{} would replace the credentials of the metadata service; remove it, or use --remote-credentials key",
                    login.display()
                )));
            }
        }
        let builder = builder.with_bucket_name(bucket).with_base_url(&endpoint);
        // The library's error quotes the variable or the file, and either may be the key.
        build!(builder, self.servers).map_err(|error| match self.credentials {
            Credentials::Key => OpenError::flags(
                "GOOGLE_APPLICATION_CREDENTIALS: expected the path of a readable file with a service account's key in JSON",
            ),
            _ => error,
        })
    }

    fn azure(mut self, container: &str) -> Result<Arc<dyn ObjectStore>, OpenError> {
        let account = self.required(&["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"])?;
        let endpoint = self.allow_store(format!("https://{account}.blob.core.windows.net"))?;
        let mut builder = MicrosoftAzureBuilder::new();
        builder = match self.credentials {
            Credentials::Key => {
                let key = self.required(&["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"])?;
                builder
                    .with_credential_type("access_key")
                    .with_access_key(key)
            }
            Credentials::WebIdentity => builder
                .with_credential_type("workload_identity")
                .with_client_id(self.required(&["AZURE_CLIENT_ID"])?)
                .with_tenant_id(self.required(&["AZURE_TENANT_ID"])?)
                .with_federated_token_file(self.required(&["AZURE_FEDERATED_TOKEN_FILE"])?)
                .with_authority_host(
                    self.allow_source("AZURE_AUTHORITY_HOST", "https://login.microsoftonline.com")?,
                ),
            Credentials::Container | Credentials::Instance => {
                let url = match self.credentials {
                    Credentials::Container => self.required(&["IDENTITY_ENDPOINT"])?,
                    _ => format!("{METADATA_SERVICE}/metadata/identity/oauth2/token"),
                };
                builder = self
                    .optional(&["AZURE_CLIENT_ID"])
                    .into_iter()
                    .fold(builder, |it, id| it.with_client_id(id));
                builder
                    .with_credential_type("managed_identity")
                    .with_msi_endpoint(self.allow("IDENTITY_ENDPOINT", url, true)?)
            }
        };
        let builder = builder
            .with_account(account)
            .with_container_name(container)
            .with_endpoint(endpoint);
        build!(builder, self.servers)
    }
}

/// Checks the flags and the variables, without connecting.
pub fn open(
    scheme: &str,
    bucket: &str,
    flags: &RemoteFlags,
    variables: Variables,
) -> Result<Arc<dyn ObjectStore>, OpenError> {
    let provider = match scheme {
        "s3" => Setup::s3,
        "gs" => Setup::gcs,
        "az" => Setup::azure,
        _ => {
            return Err(OpenError::flags(
                "--remote-store: expected a directory, or a URL with s3://, gs:// or az://; --remote-endpoint takes a service's URL",
            ));
        }
    };
    let missing = || {
        OpenError::flags(
            "a bucket needs --remote-credentials: key, web-identity, container or instance",
        )
    };
    let setup = Setup {
        flags,
        variables,
        credentials: flags.remote_credentials.ok_or_else(missing)?,
        servers: Vec::new(),
    };
    provider(setup, bucket)
}
